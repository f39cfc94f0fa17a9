//! The changes that an operator can request. Each runs in a systemd unit, independently of the connection.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::{Id, Problem};
use crate::role::types::DnsName;

/// The services that can be restarted. The last four are static pods on a control plane node.
pub const SERVICES: [&str; 17] = [
    "kindling",
    "kindling-watcher",
    "kindling-controller",
    "kindling-syslog",
    "chrony",
    "containerd",
    "docker",
    "cri-docker",
    "crio",
    "kubelet",
    "haproxy",
    "nginx",
    "keepalived",
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

/// Starts the cause of an operation that an operator or a repair has cancelled.
pub const CANCELLED: &str = "the operation was cancelled";

/// Unknown fields are refused: a node must not ignore an option of a newer client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Operation {
    /// `force` skips the checks for etcd quorum and for a running upgrade, here and in the next two operations.
    Restart {
        service: String,
        force: bool,
    },
    Reboot {
        force: bool,
    },
    Shutdown {
        force: bool,
    },
    /// Stops the kubelet and the workloads without an eviction, each within its grace period and `timeout_secs`. With
    /// `system`, also stops the pods that workloads depend on. The control plane keeps running.
    StopPods {
        system: bool,
        timeout_secs: u32,
        force: bool,
    },
    /// Frees disk space in /var. Without any kind of data, removes only the containers' rotated logs.
    Prune {
        images: bool,
        logs: bool,
        snapshots: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        replaced: bool,
    },
    /// With `force`, the node does not remove itself from the cluster first.
    Reset {
        force: bool,
    },
    RenewCerts {
        force: bool,
    },
    TakeSnapshot,
    UpdateKubelet,
    /// Starts the trial of the staged configuration. `force` skips the check for etcd quorum.
    Apply {
        revision: String,
        timeout_secs: u32,
        force: bool,
    },
    /// On a control plane node: cordons and drains `node`. That node uncordons itself in any boot after `boot_id`.
    Drain {
        node: DnsName,
        boot_id: String,
        timeout_secs: u32,
        /// Whether the node leaves the cluster, so that pods without a controller are evicted too.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        removal: bool,
    },
    /// On a control plane node: reverts the cordon of [`Self::Drain`].
    Uncordon {
        node: DnsName,
    },
    /// On a control plane node: deletes the Node object. With `gone`, a Node that is Ready is refused.
    DeleteNode {
        node: DnsName,
        gone: bool,
    },
    EtcdDefragment,
    EtcdDisarm,
    /// Removes a member that is not running. `id` is hexadecimal.
    EtcdRemoveMember {
        id: String,
    },
    /// Stops this node's etcd member and control plane, and keeps them from starting.
    Fence,
    Unfence,
    /// `fenced` lists the other members that are fenced, or that will be fenced after a dry run.
    Restore {
        snapshot: SnapshotSource,
        fenced: Vec<Ipv4Addr>,
    },
    /// Checks that this node could restore the snapshot, and changes nothing in the cluster.
    VerifySnapshot {
        snapshot: SnapshotSource,
    },
    /// Stores the data of [`super::call::View::PreviousData`] as a snapshot.
    SavePreviousData,
    /// Sets this node's etcd data aside, and joins the cluster of the member at `peer` as a new member.
    Rejoin {
        peer: Ipv4Addr,
    },
    /// Restarts the components that hold state from before the restore that created this etcd cluster.
    FollowRestore {
        etcd_cluster: String,
    },
}

impl Operation {
    /// Returns the name under which the operation is serialized, such as `take-snapshot`.
    pub fn name(&self) -> String {
        let value = serde_json::json!(self);
        let name = value.as_str().or_else(|| Some(value.as_object()?.keys().next()?.as_str()));
        name.unwrap_or_default().to_owned()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSource {
    /// A name in the node's list of snapshots. If it is absent, the snapshot is in the upload.
    pub stored: Option<String>,
    /// An upload with the snapshot, an encryption configuration, both or neither.
    pub upload: Id,
    /// Accepts a snapshot of another cluster, or of an incompatible Kubernetes version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperationRequest {
    pub operation: Operation,
    /// Runs the checks and reports the plan, but changes nothing.
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "state")]
pub enum Outcome {
    Running,
    Done,
    Failed(Problem),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    #[serde(flatten)]
    pub outcome: Outcome,
    /// All progress messages so far.
    pub lines: Vec<String>,
}
