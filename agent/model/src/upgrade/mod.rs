//! An upgrade of a running cluster to another image: the plan, what its machines say of it, and what is next.
//!
//! Every machine brings the new image into its other *slot* by itself. Then they change one after the other, each when it is
//! given its *turn*. One of the control planes conducts: it gives the turns and takes them back. All that is known is in
//! the cluster, so that another one can go on at any moment: [`next()`] decides by it alone.

mod next;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::role::types::{KubernetesVersion, RoleName};
use crate::window::Window;

pub use next::{Action, Next, next};

/// Annotation of a Node with its [`Assignment`], written by the control plane that conducts.
pub const ASSIGNMENT: &str = "kindling/turn";
/// Annotation of a Node with its [`Report`], written by the node itself.
pub const REPORT: &str = "kindling/upgrade";

/// What an operator wants; it does not change once it has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// A name that no other plan has.
    pub id: String,
    /// The version of the image, as the label `kindling/image` of its nodes has it.
    pub image: String,
    /// The version of Kubernetes in the image.
    pub kubernetes: KubernetesVersion,
    /// The version that the cluster has before.
    pub from: KubernetesVersion,
    pub source: Source,
    /// The number of workers that change at the same time, all in one zone.
    pub workers: usize,
    /// Minutes that the pods of a node have to leave it.
    pub drain: u64,
    /// The tag of etcd's image that every member has before Kubernetes is upgraded; `None` where none is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<String>,
    /// When nodes may begin; none: always.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<Window>,
    /// The version of the image that the machines ran before; `None` where they ran several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Whether the image is the one before, which is in each machine's other slot: nothing is fetched.
    #[serde(default, rename = "goesBack", skip_serializing_if = "std::ops::Not::not")]
    pub is_rollback: bool,
    /// Machines of the cluster that have no Node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub machines: BTreeMap<String, Machine>,
}

/// A load balancer, or a member of an external etcd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub role: RoleName,
    pub address: Ipv4Addr,
}

/// Where nodes fetch the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The URL of the folder that `make image UPDATE=1` writes.
    pub url: String,
    /// The SHA-256 of its SHA256SUMS, in hexadecimal: by it everything that comes from there is known to be right.
    pub sums: String,
}

/// What is to be done with the plan now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DesiredState {
    Run,
    /// Nodes whose turn it is finish it, and no other one begins.
    Pause,
    /// The same, and nodes that have not begun forget the new image.
    Abort,
}

/// The plan as it stands in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpgradeSpec {
    pub plan: Plan,
    pub desired_state: DesiredState,
    /// Counts how often the plan was resumed: what failed before that is tried again.
    pub attempt: u32,
    /// When this attempt began, in seconds since the epoch.
    pub since: u64,
}

/// How it stands, as the control plane that conducts says it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Running,
    /// An operator must look at it.
    Stopped,
    Done,
}

/// What a node does when it is its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// Brings the new image into its other slot.
    Stage,
    /// Brings its member of etcd to [`Plan::etcd`].
    Etcd,
    /// Has the new kubeadm change the control plane, while the old system runs; or puts back what it changed.
    Kubeadm,
    /// Waits until its pods have left it.
    Drain,
    /// Starts with the new image.
    Boot,
}

impl Task {
    /// Whether the machine's API server and its member of etcd are away meanwhile.
    pub fn stops_servers(self) -> bool {
        matches!(self, Self::Etcd | Self::Kubeadm | Self::Boot)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// [`Plan::id`].
    pub plan: String,
    pub attempt: u32,
    pub task: Task,
    /// When the task was given, in seconds since the epoch.
    pub since: u64,
    /// Whether an operator had taken the node out of scheduling before: it stays so.
    #[serde(default)]
    pub cordoned_before: bool,
}

impl Assignment {
    /// Whether the upgrade has taken the node out of scheduling, and has to undo that.
    pub fn has_cordoned(&self) -> bool {
        matches!(self.task, Task::Drain | Task::Boot) && !self.cordoned_before
    }
}

/// How far a node has come, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Done {
    Nothing,
    /// The new image is in the other slot, verified.
    Staged,
    /// Its member of etcd has the version of [`Plan::etcd`].
    Etcd,
    /// The control plane is of the plan's version.
    Kubeadm,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub plan: String,
    pub attempt: u32,
    pub done: Done,
    /// Why it does not go on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
}

/// A machine of the cluster, as its Node shows it or, where it has none, as it says itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub name: String,
    pub role: RoleName,
    /// Whether the node is Ready, or the machine does what it is for.
    pub ready: bool,
    /// Whether it is known that the VIP is on this machine.
    #[serde(default)]
    pub has_vip: bool,
    /// The label `topology.kubernetes.io/zone` of its Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The version of the image that it runs.
    pub image: Option<String>,
    /// When it came into the cluster, in seconds since the epoch; 0 where that is not known.
    #[serde(default)]
    pub since: u64,
    #[serde(rename = "turn")]
    pub assignment: Option<Assignment>,
    pub report: Option<Report>,
}

impl NodeStatus {
    /// A machine without a Node, of which nothing was heard yet.
    pub fn unheard(name: &str, machine: &Machine) -> Self {
        Self {
            name: name.to_owned(),
            role: machine.role,
            ready: false,
            has_vip: false,
            zone: None,
            image: None,
            since: 0,
            assignment: None,
            report: None,
        }
    }

    /// Whether it runs the plan's image.
    pub fn has(&self, plan: &Plan) -> bool {
        self.image.as_ref() == Some(&plan.image)
    }

    /// How far the node has come with this plan.
    pub fn done(&self, plan: &Plan) -> Done {
        self.report(plan).map_or(Done::Nothing, |report| report.done)
    }

    /// Why the node does not go on, unless the upgrade was resumed since.
    pub fn failed(&self, upgrade_spec: &UpgradeSpec) -> Option<&str> {
        self.report(&upgrade_spec.plan)
            .filter(|report| report.attempt == upgrade_spec.attempt)?
            .failed
            .as_deref()
    }

    pub fn assignment(&self, plan: &Plan) -> Option<&Assignment> {
        self.assignment.as_ref().filter(|assignment| assignment.plan == plan.id)
    }

    /// Whether its turn takes an API server away.
    pub fn leaves(&self, plan: &Plan) -> bool {
        let stops = |assignment: &Assignment| assignment.task.stops_servers();
        self.role == RoleName::ControlPlane && self.assignment(plan).is_some_and(stops)
    }

    /// Whether its API server, if it has one, is of the plan's version. An image brings its own, but not on the way back.
    pub fn has_new_api(&self, plan: &Plan) -> bool {
        self.role != RoleName::ControlPlane
            || self.done(plan) >= Done::Kubeadm
            || (self.has(plan) && !plan.downgrades_kubernetes())
    }

    /// Whether the plan has nothing more for it.
    pub fn is_through(&self, plan: &Plan) -> bool {
        self.has(plan) && self.has_new_api(plan)
    }

    /// Its last report, if that is of this plan, of whichever attempt.
    fn report(&self, plan: &Plan) -> Option<&Report> {
        self.report.as_ref().filter(|report| report.plan == plan.id)
    }

    /// What the node does now, in words.
    pub fn state(&self, upgrade_spec: &UpgradeSpec) -> String {
        if let Some(why) = self.failed(upgrade_spec) {
            return format!("failed: {why}");
        }
        let task = self.assignment(&upgrade_spec.plan).map(|assignment| assignment.task);
        match (task, self.done(&upgrade_spec.plan)) {
            (Some(Task::Stage), _) => "fetches the image".into(),
            (Some(Task::Etcd), _) => "its member of etcd goes to a later patch version".into(),
            (Some(Task::Kubeadm), _) if upgrade_spec.plan.downgrades_kubernetes() => {
                "its control plane goes back to the version before".into()
            }
            (Some(Task::Kubeadm), _) => "kubeadm changes its control plane".into(),
            (Some(Task::Drain), _) => "its pods leave it".into(),
            (Some(Task::Boot), _) if self.has(&upgrade_spec.plan) => {
                "it runs the new image and is not Ready yet".into()
            }
            // A slot that fell back is written anew, which takes longer than the boot.
            (Some(Task::Boot), _)
                if self.report(&upgrade_spec.plan).is_some_and(|it| it.failed.is_some()) =>
            {
                "it starts with the new image again, and may have to fetch it first".into()
            }
            (Some(Task::Boot), _) => "it starts with the new image".into(),
            (None, _) if self.is_through(&upgrade_spec.plan) => "upgraded".into(),
            (None, Done::Nothing) if !self.role.runs_kubelet() && self.image.is_none() => {
                "its agent does not take part yet".into()
            }
            (None, Done::Nothing) if upgrade_spec.plan.is_rollback => {
                "looks whether it still has that image".into()
            }
            (None, Done::Nothing) => "waits until it may fetch the image".into(),
            (None, Done::Staged | Done::Etcd) => "has the image, and waits for its turn".into(),
            (None, Done::Kubeadm) => "its control plane is upgraded, and it waits for its next turn".into(),
        }
    }
}

impl Plan {
    /// A plan for the Nodes alone, one worker at a time, at any hour.
    pub fn new(
        id: &str,
        image: &str,
        from: KubernetesVersion,
        to: KubernetesVersion,
        source: Source,
    ) -> Self {
        Self {
            id: id.to_owned(),
            image: image.to_owned(),
            kubernetes: to,
            from,
            source,
            workers: 1,
            drain: 15,
            etcd: None,
            windows: Vec::new(),
            before: None,
            is_rollback: false,
            machines: BTreeMap::new(),
        }
    }

    pub fn changes_kubernetes(&self) -> bool {
        self.kubernetes != self.from
    }

    /// Whether control planes get what they had before kubeadm changed them.
    pub fn downgrades_kubernetes(&self) -> bool {
        self.is_rollback && self.changes_kubernetes()
    }

    /// Whether a node may begin at this moment, in seconds since the epoch.
    pub fn is_open(&self, now: u64) -> bool {
        self.windows.is_empty() || self.windows.iter().any(|window| window.has(now))
    }
}
