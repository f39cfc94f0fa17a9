//! Classifies findings by how they begin and end.

use crate::health::{Finding, Observation, Reason};
use model::node_api::views::FaultKind;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Course {
    /// A restart causes it, and it clears when the component has recovered.
    Disruption,
    /// A restart does not cause it, but a timer or a running rollout may clear it.
    Passing,
    /// Only an operator clears it.
    Lasting,
}

pub fn of(finding: &Finding, observation: &Observation) -> Course {
    use Reason::*;
    match finding.reason {
        NodeFault => match fault_kind(finding, observation) {
            Some(FaultKind::Disk | FaultKind::Clock | FaultKind::Revocations) => Course::Passing,
            _ => Course::Disruption,
        },
        ApiUnavailable
        | EndpointUnreachable
        | ApiNotReady
        | WritesFailing
        | EtcdUnreachable
        | VipConflict
        | NodeUnreachable
        | NodeStarting
        | NodeNotRegistered
        | NodeNotReady
        | NodeLeaseStale
        | RestartLoop
        | ComponentUnhealthy
        | PodUnhealthy
        | AddonUnavailable
        | DnsUnavailable
        | PodNetworkUnreachable
        | PodSandboxFailing
        | ControlPlaneRoleMissing
        | ServingCertificatePending
        | NotObserved => Course::Disruption,
        NodePressure if finding.subject == "NetworkUnavailable" => Course::Disruption,
        NodePressure
        | NodeCordoned
        | DiskFull
        | DiskUnavailable
        | DnsServerUnreachable
        | TimeServerUnreachable
        | ClockSkew
        | NoSnapshot
        | SnapshotOverdue
        | SnapshotNotCopied
        | SnapshotNotRestorable
        | BackupFailing
        | KubeletVersionSkew
        | ApiServerVersionSkew
        | KubeadmConfigVersionMismatch
        | KubeadmConfigMissing
        | ImageHashMismatch
        | KeysDiffer
        | LedgersDiffer
        | CertificateExpired
        | CertificateInvalid
        | ManifestNotApplied
        | EtcdNearQuota
        | NetworkPolicyNotEnforced => Course::Passing,
        CertificateExpiresSoon | RoleMismatch | VolumeLost | PortClaimed => Course::Lasting,
    }
}

/// Whether a finding appears by the clock, so that no operation causes it.
pub fn comes_with_time(reason: Reason) -> bool {
    use Reason::*;
    matches!(reason, CertificateExpiresSoon | NoSnapshot | SnapshotOverdue | SnapshotNotCopied)
}

/// Returns the kind of the node's fault from which a finding was made. `None` for any other finding.
pub fn fault_kind(finding: &Finding, observation: &Observation) -> Option<FaultKind> {
    let report = observation.report(finding.node.as_deref()?)?;
    report.faults.iter().chain(&report.warnings).find(|it| it.name == finding.subject).map(|it| it.kind)
}

/// Returns the unit, static pod or workload that fails. One that keeps crashing has a different reason from time to time.
pub fn failing_process(finding: &Finding) -> Option<&str> {
    match finding.reason {
        Reason::NodeFault | Reason::RestartLoop => Some(&finding.subject),
        Reason::ComponentUnhealthy => finding.subject.split(" on ").next(),
        // The subject is `NAMESPACE/NAME`.
        Reason::PodUnhealthy => finding.subject.rsplit('/').next(),
        _ => None,
    }
}
