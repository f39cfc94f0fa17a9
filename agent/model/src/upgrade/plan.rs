//! Defines a rollout's plan, and derives each node's tasks from it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::{Apply, Kind, Stage, Target, Targets, Task, Update, Work};
use crate::config::FirstVersion;
use crate::config::change::{Class, Outage};
use crate::role::types::{KubernetesVersion, RoleName};
use crate::window::Window;

/// Replaces the list of nodes in [`Plan::unhealthy`] if a DaemonSet is unhealthy on too many nodes to list.
pub const ALL_NODES: &str = "*";

/// The rollout that the operator requested. After its start, only the source URL, `skip`, `force_drain` and `unhealthy`
/// can change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub id: String,
    /// The cluster's Kubernetes version after the rollout.
    pub kubernetes: KubernetesVersion,
    pub work: Work,
    /// The maximum number of workers that change at the same time. Workers in different zones never do.
    pub workers: usize,
    pub ramp: Option<Ramp>,
    /// The drain timeout of each node, in minutes.
    pub drain: u64,
    /// The maintenance windows in which a node may start its change. An empty list allows any time.
    pub windows: Vec<Window>,
    /// The hosts that have no Node object (load balancers and external etcd nodes), by host name.
    pub machines: BTreeMap<String, Machine>,
    /// The names of the workers that stay unchanged (`--skip`).
    pub skip: BTreeSet<String>,
    /// The names of the nodes whose pods are deleted regardless of PodDisruptionBudgets (`--force-drain`).
    pub force_drain: BTreeSet<String>,
    /// How long a changed node may take to pass its health checks, in minutes. `None` selects
    /// [`super::HEALTH_TIMEOUT_MINUTES`].
    pub health_timeout: Option<u64>,
    /// The DaemonSets (`NAMESPACE/NAME`) that were already unhealthy when the operator started or resumed the rollout,
    /// each with the names of the affected nodes. Their pods on those nodes do not block the rollout. The key of an
    /// add-on's Deployment is `Deployment NAMESPACE/NAME`.
    pub unhealthy: BTreeMap<String, BTreeSet<String>>,
}

/// Replaces [`Plan::workers`]. It has a version of its own, because an agent that ignores it is merely slower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ramp {
    pub(super) version: FirstVersion,
    pub max_workers: usize,
}

/// A host without a Node object: a load balancer or an external etcd node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub role: RoleName,
    pub address: Ipv4Addr,
}

impl Plan {
    /// Creates a plan with the default settings: one worker at a time, no maintenance window, and no load balancers or
    /// external etcd nodes.
    pub fn new(id: &str, kubernetes: KubernetesVersion, work: Work) -> Self {
        Self {
            id: id.to_owned(),
            kubernetes,
            work,
            workers: 1,
            ramp: None,
            drain: 15,
            windows: Vec::new(),
            machines: BTreeMap::new(),
            skip: BTreeSet::new(),
            force_drain: BTreeSet::new(),
            health_timeout: None,
            unhealthy: BTreeMap::new(),
        }
    }

    /// Turns an upgrade into the plan that only stages its image on `nodes`. Kubernetes keeps its version.
    pub fn stage_only(self, nodes: &[String]) -> Self {
        let Work::Upgrade(upgrade) = self.work else { return self };
        let nodes = nodes.iter().cloned().collect();
        let work = Work::Stage(Stage { update: upgrade.update, before: upgrade.before, nodes });
        Self { kubernetes: upgrade.from, work, ..self }
    }

    pub fn kind(&self) -> Kind {
        match self.work {
            Work::Upgrade(_) | Work::Rollback(_) => Kind::Upgrade,
            Work::Stage(_) => Kind::Stage,
            Work::Apply(_) => Kind::Apply,
            Work::Reboot(_) => Kind::Reboot,
        }
    }

    /// Whether the nodes reboot into another image, in either direction.
    pub fn changes_image(&self) -> bool {
        self.kind() == Kind::Upgrade
    }

    pub fn is_rollback(&self) -> bool {
        matches!(self.work, Work::Rollback(_))
    }

    /// Returns what the nodes download.
    pub fn update(&self) -> Option<&Update> {
        match &self.work {
            Work::Upgrade(it) => Some(&it.update),
            Work::Stage(it) => Some(&it.update),
            _ => None,
        }
    }

    pub fn update_mut(&mut self) -> Option<&mut Update> {
        match &mut self.work {
            Work::Upgrade(it) => Some(&mut it.update),
            Work::Stage(it) => Some(&mut it.update),
            _ => None,
        }
    }

    /// Returns the version of the image that the nodes download or boot, as in the Node label `kindling/image`.
    pub fn image(&self) -> Option<&str> {
        match &self.work {
            Work::Rollback(it) => Some(&it.image),
            _ => self.update().map(|it| it.image.as_str()),
        }
    }

    /// Returns the etcd patch release that the members install first; see [`Update::etcd`].
    pub fn etcd_patch(&self) -> Option<&str> {
        self.update()?.etcd.as_deref()
    }

    pub fn apply(&self) -> Option<&Apply> {
        if let Work::Apply(apply) = &self.work { Some(apply) } else { None }
    }

    /// Returns the phase of the key rotation that this rollout belongs to.
    pub fn rotation(&self) -> Option<&str> {
        self.apply()?.rotation.as_deref()
    }

    /// Returns the nodes that a configuration change or a rolling reboot changes.
    pub fn targets(&self) -> &Targets {
        static NONE: Targets = Targets::new();
        match &self.work {
            Work::Apply(Apply { targets, .. }) | Work::Reboot(targets) => targets,
            _ => &NONE,
        }
    }

    /// Returns the cluster's Kubernetes version before the rollout.
    pub fn from(&self) -> KubernetesVersion {
        match &self.work {
            Work::Upgrade(it) => it.from,
            Work::Rollback(it) => it.from,
            _ => self.kubernetes,
        }
    }

    pub fn changes_kubernetes(&self) -> bool {
        self.kubernetes != self.from()
    }

    /// Names the rollout in a message, such as `upgrade to 1.37.2`.
    pub fn title(&self) -> String {
        match &self.work {
            Work::Upgrade(it) => format!("upgrade to {}", it.update.image),
            Work::Rollback(it) => format!("upgrade to {}", it.image),
            Work::Stage(it) => format!("staging of {}", it.update.image),
            Work::Apply(Apply { rotation: Some(_), .. }) => format!("key rotation {}", self.id),
            Work::Apply(_) | Work::Reboot(_) => format!("{} {}", self.kind().noun(), self.id),
        }
    }

    /// Whether `daemon_set` was already unhealthy on `node` when the operator started or resumed the rollout.
    pub fn was_unhealthy(&self, daemon_set: &str, node: &str) -> bool {
        self.unhealthy.get(daemon_set).is_some_and(|nodes| nodes.contains(node) || nodes.contains(ALL_NODES))
    }

    /// Whether the maintenance windows let a node start its change at `now`, in seconds since the epoch.
    pub fn is_open(&self, now: u64) -> bool {
        self.windows.is_empty() || self.windows.iter().any(|window| window.has(now))
    }

    pub fn includes(&self, node: &str) -> bool {
        match &self.work {
            Work::Upgrade(_) | Work::Rollback(_) => true,
            Work::Stage(it) => it.nodes.contains(node),
            Work::Apply(_) | Work::Reboot(_) => self.targets().contains_key(node),
        }
    }

    pub fn class_of(&self, node: &str) -> Class {
        self.targets().get(node).map_or(Class::Reboot, |target| target.class)
    }

    /// Returns which servers `task` stops on `node`, if the node runs them.
    pub fn outage(&self, node: &str, task: Task) -> Outage {
        match (self.targets().get(node), task) {
            (Some(Target { outage, .. }), Task::Apply | Task::Revert) => *outage,
            (_, Task::Etcd | Task::Boot | Task::Revert) => Outage::Etcd,
            // A node that still runs release 0.5.0 restarts its control plane in this task.
            (_, Task::Kubeadm) if self.is_rollback() => Outage::Etcd,
            _ => Outage::None,
        }
    }

    /// Whether the plan drains any node.
    pub fn drains(&self) -> bool {
        self.changes_image() || self.targets().values().any(|target| target.class >= Class::Drain)
    }

    pub fn reboots(&self, node: &str, task: Task) -> bool {
        matches!(task, Task::Boot | Task::Apply | Task::Revert) && self.class_of(node) == Class::Reboot
    }

    /// Returns the task that changes a node. It follows the node's drain, if there is one.
    pub fn main_task(&self) -> Task {
        if self.changes_image() { Task::Boot } else { Task::Apply }
    }

    /// Returns the first disruptive task of a node that runs a kubelet.
    pub(super) fn first_task(&self, node: &str) -> Task {
        if self.class_of(node) >= Class::Drain { Task::Drain } else { Task::Apply }
    }
}
