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
mod ramp;
mod transition;
mod work;
mod work_steps;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::config::FirstVersion;
use crate::role::types::{KubernetesVersion, RoleName};
use crate::window::Window;

pub use assignment::{Assignment, Baseline, Task};
pub use next::{Action, MAX_PARALLEL_DOWNLOADS, Next, before_stop, left_behind, next};
pub use node_state::NodeState;
pub use node_status::NodeStatus;
pub use transition::{Command, State, Transition};
pub use work::{CLUSTER_STEP, FollowUp, Target, Targets, Work};

/// The Node annotation that holds the upgrade task assigned to the node, an [`Assignment`]. The upgrade coordinator
/// writes this annotation.
pub const ASSIGNMENT: &str = "kindling/turn";
/// The Node annotation in which a node reports its own upgrade progress, as a [`Report`].
pub const REPORT: &str = "kindling/upgrade";

/// The format version of the upgrade plans that this release writes. Version 1 has no signature and no health checks.
pub const PLAN_VERSION: u32 = 2;
/// The format version of the plans for any other [`Work`].
pub const WORK_PLAN_VERSION: u32 = 3;
/// The format version of a plan with [`Plan::rotation`] or [`Plan::concurrent`].
pub const EXTENDED_WORK_PLAN_VERSION: u32 = 4;
/// The format version of a plan for [`Work::Stage`].
pub const STAGE_PLAN_VERSION: u32 = 5;
/// The newest format version that this release reads.
pub const NEWEST_PLAN_VERSION: u32 = STAGE_PLAN_VERSION;
/// The default of [`Plan::health_timeout`].
pub const HEALTH_TIMEOUT_MINUTES: u64 = 10;
/// Replaces the list of nodes in [`Plan::unhealthy`] if a DaemonSet is unhealthy on too many nodes to list.
pub const ALL_NODES: &str = "*";

/// The remedy if a control plane node or an etcd node lacks the previous image.
pub const NO_ROLLBACK_REMEDY: &str = "to undo the upgrade, bake the previous image again with `kindling image build --update --refresh`, and upgrade to it. An earlier Kubernetes version needs `kindling restore` with the pre-upgrade snapshot, on new disks with the previous image";

/// The upgrade that the operator requested. After the upgrade has started, only the source URL, `skip`, `force_drain`
/// and `unhealthy` can change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// The format version; see [`PLAN_VERSION`].
    #[serde(default = "first_version", skip_serializing_if = "is_first_version")]
    pub version: u32,
    /// The unique identifier of this plan.
    pub id: String,
    /// The target image version, as it appears in the Node label `kindling/image`.
    pub image: String,
    /// The Kubernetes version in the target image.
    pub kubernetes: KubernetesVersion,
    /// The cluster's Kubernetes version before the upgrade.
    pub from: KubernetesVersion,
    pub source: Source,
    /// The maximum number of workers that are upgraded at the same time. Workers in different zones are never upgraded
    /// at the same time.
    pub workers: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// The drain timeout of each node, in minutes.
    pub drain: u64,
    /// The etcd patch release (a container image tag) that every etcd member must run before Kubernetes is upgraded.
    /// `None` if etcd needs no patch upgrade first.
    ///
    /// Some upgrades to a new etcd minor version are supported only from a minimum patch release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<String>,
    /// The maintenance windows in which a node may start its upgrade. An empty list allows any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<Window>,
    /// The image version that the nodes to be upgraded ran before the upgrade; `None` if their versions differed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Whether this plan rolls back to the previous image. That image is still in each node's inactive slot, so nothing
    /// is downloaded.
    #[serde(default, rename = "goesBack", skip_serializing_if = "std::ops::Not::not")]
    pub is_rollback: bool,
    /// The hosts that have no Node object (load balancers and external etcd nodes), by host name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub machines: BTreeMap<String, Machine>,
    /// The names of the workers that stay on their current image (`--skip`).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skip: BTreeSet<String>,
    /// The names of the nodes whose pods are deleted regardless of PodDisruptionBudgets (`--force-drain`).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub force_drain: BTreeSet<String>,
    /// How long a rebooted node may take to pass its health checks, in minutes. `None` selects
    /// [`HEALTH_TIMEOUT_MINUTES`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_timeout: Option<u64>,
    /// The DaemonSets (`NAMESPACE/NAME`) that were already unhealthy when the operator started or resumed the upgrade,
    /// each with the names of the affected nodes. Their pods on those nodes do not block the upgrade. The key of an
    /// add-on's Deployment is `Deployment NAMESPACE/NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unhealthy: BTreeMap<String, BTreeSet<String>>,
    /// Whether nodes accept unsigned assignments. This is necessary if an agent of release 0.2.0 may coordinate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsigned_assignments: bool,
    /// Whether a rollback of this upgrade needs `unsigned_assignments`, because it returns to such an agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsigned_rollback: bool,
    /// The publisher's signature of the image (the file SHA256SUMS.gpg) in base64, if the update has that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publisher_signature: Option<String>,
    /// `image` and `source` are empty unless [`Work::has_image`].
    #[serde(default, skip_serializing_if = "Work::is_upgrade")]
    pub work: Work,
    /// The nodes that work other than an upgrade changes, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: Targets,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow_up: Option<FollowUp>,
    /// The phase of a key rotation. Such a change leaves the settings as they are, and confirms no generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
    /// Whether all targets change at the same time. An API server reloads its encryption keys only once a minute, so
    /// waiting for each in turn would take minutes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub concurrent: bool,
}

fn first_version() -> u32 {
    1
}

fn is_first_version(version: &u32) -> bool {
    *version == 1
}

/// Replaces [`Plan::workers`]. It has a version of its own, because an agent that ignores it is merely slower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ramp {
    version: FirstVersion,
    pub max_workers: usize,
}

/// A host without a Node object: a load balancer or an external etcd node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub role: RoleName,
    pub address: Ipv4Addr,
}

/// The location from which nodes download the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The URL of the directory from which nodes download the new image's files. `kindling image build --update` builds those
    /// files.
    pub url: String,
    /// The SHA-256 digest, in hexadecimal, of the SHA256SUMS file at `url`. Every download is verified against that
    /// file.
    pub sums: String,
}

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
    /// The node's etcd member runs at least the version in [`Plan::etcd`].
    Etcd,
    /// The node's control plane components run the plan's Kubernetes version.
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

impl Plan {
    /// Creates an upgrade plan with the default settings: one worker at a time, no maintenance window, and no load
    /// balancers or external etcd nodes.
    pub fn new(
        id: &str,
        image: &str,
        from: KubernetesVersion,
        to: KubernetesVersion,
        source: Source,
    ) -> Self {
        Self {
            version: PLAN_VERSION,
            id: id.to_owned(),
            image: image.to_owned(),
            kubernetes: to,
            from,
            source,
            workers: 1,
            ramp: None,
            drain: 15,
            etcd: None,
            windows: Vec::new(),
            before: None,
            is_rollback: false,
            machines: BTreeMap::new(),
            skip: BTreeSet::new(),
            force_drain: BTreeSet::new(),
            health_timeout: None,
            unhealthy: BTreeMap::new(),
            unsigned_assignments: false,
            unsigned_rollback: false,
            publisher_signature: None,
            work: Work::Upgrade,
            targets: Targets::new(),
            follow_up: None,
            rotation: None,
            concurrent: false,
        }
    }

    /// Creates a plan for work other than an upgrade, in a cluster that runs the version `kubernetes`.
    pub fn for_work(id: &str, work: Work, kubernetes: KubernetesVersion, targets: Targets) -> Self {
        let source = Source { url: String::new(), sums: String::new() };
        Self {
            version: WORK_PLAN_VERSION,
            work,
            targets,
            ..Self::new(id, "", kubernetes, kubernetes, source)
        }
    }

    /// Turns an upgrade into the plan that only stages its image on `nodes`. Kubernetes keeps its version.
    pub fn stage_only(self, nodes: &[String]) -> Self {
        Self {
            version: STAGE_PLAN_VERSION,
            work: Work::Stage,
            kubernetes: self.from,
            targets: nodes.iter().map(|name| (name.clone(), Target::default())).collect(),
            ..self
        }
    }

    /// Whether `daemon_set` was already unhealthy on `node` when the operator started or resumed the upgrade.
    pub fn was_unhealthy(&self, daemon_set: &str, node: &str) -> bool {
        self.unhealthy.get(daemon_set).is_some_and(|nodes| nodes.contains(node) || nodes.contains(ALL_NODES))
    }

    pub fn changes_kubernetes(&self) -> bool {
        self.kubernetes != self.from
    }

    /// Whether this plan is a rollback that must also revert kubeadm's changes to the control plane nodes.
    pub fn downgrades_kubernetes(&self) -> bool {
        self.is_rollback && self.changes_kubernetes()
    }

    /// Whether the maintenance windows let a node start its upgrade at `now`, in seconds since the epoch.
    pub fn is_open(&self, now: u64) -> bool {
        self.windows.is_empty() || self.windows.iter().any(|window| window.has(now))
    }
}
