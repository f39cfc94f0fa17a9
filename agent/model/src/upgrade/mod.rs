//! Defines the upgrade of a running cluster to another image: the plan, node assignments and node reports.
//!
//! Each node first writes the new image to its inactive A/B slot (staging). The nodes then reboot into that image in a
//! rolling upgrade. One control plane node, the coordinator, assigns tasks such as staging or rebooting to the nodes,
//! and removes each assignment when its task is complete. All state is stored in the cluster, and [`next()`] decides
//! from that state alone. Another control plane node can therefore take over as coordinator at any time.
//!
//! The same coordinator rolls out configuration changes and reboots; see [`Work`].
//!
//! The serialized names `kindling/turn`, `turn` and `goesBack` must not be renamed, because released agents read them.

mod assignment;
mod next;
mod node_state;
mod node_status;
mod plan;
mod ramp;
mod stored;
mod transition;
mod work;

use serde::{Deserialize, Serialize};

pub use assignment::{Assignment, Baseline, Task};
pub use next::{Action, MAX_PARALLEL_DOWNLOADS, MAX_TASK_SECS, Next, before_stop, left_behind, next};
pub use node_state::NodeState;
pub use node_status::NodeStatus;
pub use plan::{ALL_NODES, Machine, Plan, Ramp};
pub use transition::{Command, State, Transition};
pub use work::{
    Apply, CLUSTER_STEP, FollowUp, Kind, Rollback, Source, Stage, Target, Targets, Update, Upgrade, Work,
};

/// The Node annotation that holds the upgrade task assigned to the node, an [`Assignment`]. The upgrade coordinator
/// writes this annotation.
pub const ASSIGNMENT: &str = "kindling/turn";
/// The Node annotation in which a node reports its own upgrade progress, as a [`Report`].
pub const REPORT: &str = "kindling/upgrade";

/// The default of [`Plan::health_timeout`].
pub const HEALTH_TIMEOUT_MINUTES: u64 = 10;

/// The remedy if a control plane node or an etcd node lacks the previous image.
pub const NO_ROLLBACK_REMEDY: &str = "to undo the upgrade, bake the previous image again with `kindling image build --update --refresh`, and upgrade to it. An earlier Kubernetes version needs `kindling restore` with the pre-upgrade snapshot, on new disks with the previous image";

/// The operator's choice to run, pause or abort the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DesiredState {
    Run,
    /// Nodes finish their assigned tasks, and no new tasks are assigned.
    Pause,
    /// Cancel the upgrade. Nodes finish their assigned tasks, and no new tasks are assigned. Nodes that have not
    /// started their upgrade discard the staged image.
    Abort,
}

/// The upgrade plan and the operator's choice to run, pause or abort it, as stored in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradeSpec {
    pub plan: Plan,
    pub desired_state: DesiredState,
    /// The attempt number, which increases each time the operator resumes the upgrade. Tasks that failed in an earlier
    /// attempt are retried.
    pub attempt: u32,
    /// When the current upgrade attempt started, in seconds since the epoch.
    pub since: u64,
}

/// The overall status of the upgrade, as reported by the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Running,
    /// The upgrade cannot continue until an operator intervenes.
    Stopped,
    Done,
}

/// The last upgrade step that a node has completed. The variants are declared in the order in which the steps run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Done {
    Nothing,
    /// The new image is verified and written to the inactive slot.
    Staged,
    /// The node's etcd member runs at least the version in [`Update::etcd`].
    Etcd,
    /// The node has completed [`Task::Kubeadm`].
    Kubeadm,
    /// The node has rebooted, or is healthy with a configuration that is not confirmed yet.
    Applied,
    /// The node has committed the new configuration.
    Confirmed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub plan: String,
    pub attempt: u32,
    pub done: Done,
    /// The error that stopped this node's upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// `None` if the node does not compare its faults before and after its step, as with an agent up to release 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// The node has recorded its faults before its step, and has not compared them yet.
    Pending,
    /// The result of [`crate::health::Facts::new_faults`].
    NewFaults(Vec<String>),
}
