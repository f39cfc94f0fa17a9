//! Defines a problem that `kindling status` reports.

use std::fmt;

use serde::Serialize;

use model::text::hidden::shown;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub reason: Reason,
    /// The node, component or certificate that has the problem.
    pub about: String,
    /// The node that has the problem, or on which it occurs.
    pub node: Option<String>,
    /// Distinguishes the findings with one reason and node. It has no count, age or generated pod name.
    #[serde(skip)]
    pub subject: String,
    pub what: String,
    pub remedy: String,
}

/// Identifies a problem across observations.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub reason: Reason,
    pub node: Option<String>,
    pub subject: String,
}

impl Finding {
    /// A finding whose subject is `about`.
    pub fn new(reason: Reason, about: &str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        let (what, remedy) = (what.into(), remedy.into());
        Self { reason, about: about.into(), node: None, subject: about.into(), what, remedy }
    }

    /// A finding about a node itself.
    pub fn of_node(reason: Reason, node: &str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(reason, node, what, remedy).on(node)
    }

    pub fn on<'n>(self, node: impl Into<Option<&'n str>>) -> Self {
        Self { node: node.into().map(str::to_owned), ..self }
    }

    pub fn with_subject(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    pub fn key(&self) -> Key {
        Key { reason: self.reason, node: self.node.clone(), subject: self.subject.clone() }
    }
}

/// Formats the problem, and its remedy on a second line.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}\n  remedy: {}", shown(&self.about), shown(&self.what), shown(&self.remedy))
    }
}

/// The kind of a problem. Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    EndpointUnreachable,
    ApiNotReady,
    NodeNotReady,
    NodePressure,
    NodeCordoned,
    NodeNotRegistered,
    ComponentUnhealthy,
    EtcdUnreachable,
    PodUnhealthy,
    CertificateExpired,
    CertificateExpiresSoon,
    CertificateInvalid,
    DnsUnavailable,
    PodNetworkUnreachable,
    NetworkPolicyNotEnforced,
    SnapshotNotCopied,
    SnapshotOverdue,
    NoSnapshot,
    KubeletVersionSkew,
    ApiServerVersionSkew,
    KubeadmConfigVersionMismatch,
    KubeadmConfigMissing,
    ImageHashMismatch,
    ClockSkew,
    WritesFailing,
    NodeLeaseStale,
    EtcdNearQuota,
    /// No API server has served the requests of this check.
    ApiUnavailable,
    /// A node reports a failing step, service or container through the node API.
    NodeFault,
    /// The newest snapshot is damaged, or needs a key that the cluster does not have.
    SnapshotNotRestorable,
    /// The Node of a control plane node lacks the role's label.
    ControlPlaneRoleMissing,
    /// A Node has another role than in the cluster file.
    RoleMismatch,
    ServingCertificatePending,
    /// A control plane node has other CAs or another service account key than the cluster.
    KeysDiffer,
    LedgersDiffer,
    /// A query has failed, so a part of the cluster's health is unknown.
    NotObserved,
    /// The node API of a node does not respond, although that of another node does.
    NodeUnreachable,
    /// The agent of a node without a Node object has not finished.
    NodeStarting,
    /// More than one node owns the VIP.
    VipConflict,
    DiskFull,
    /// A data disk is not mounted, is read-only or hangs.
    DiskUnavailable,
    RestartLoop,
    DnsServerUnreachable,
    TimeServerUnreachable,
    /// A node's last attempt to take or copy a snapshot has failed.
    BackupFailing,
    /// A workload of an add-on is missing, is scaled to zero or lacks pods.
    AddonUnavailable,
    /// A manifest of the cluster file could not be applied.
    ManifestNotApplied,
    /// A pod cannot start, because the directory or the node of its local volume is gone.
    VolumeLost,
    /// A node cannot create the sandbox or the network of a pod.
    PodSandboxFailing,
    /// A pod claims a port that Kindling uses on its node.
    PortClaimed,
}
