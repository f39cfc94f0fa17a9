//! Defines a problem that `kindling status` reports.

use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub reason: Reason,
    /// The node, component or certificate that has the problem.
    pub about: String,
    pub what: String,
    pub remedy: String,
}

/// The kind of a problem. Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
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
}
