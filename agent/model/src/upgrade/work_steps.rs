//! Derives the tasks of a node, and their disruption, from the kind of work in the plan.

use super::{Done, Plan, Task, Work};
use crate::config::change::{Class, Outage};

impl Work {
    /// The step with which a node finishes work other than an upgrade.
    pub(super) fn last_step(self) -> Done {
        match self {
            Self::Apply => Done::Confirmed,
            Self::Stage => Done::Staged,
            Self::Upgrade | Self::Reboot => Done::Applied,
        }
    }
}

impl Plan {
    /// Names the rollout in a message, such as `upgrade to 1.37.2`.
    pub fn title(&self) -> String {
        match self.work {
            Work::Upgrade => format!("upgrade to {}", self.image),
            Work::Stage => format!("staging of {}", self.image),
            _ if self.rotation.is_some() => format!("key rotation {}", self.id),
            work => format!("{} {}", work.noun(), self.id),
        }
    }

    pub fn includes(&self, node: &str) -> bool {
        self.work.is_upgrade() || self.targets.contains_key(node)
    }

    pub fn class_of(&self, node: &str) -> Class {
        self.targets.get(node).map_or(Class::Reboot, |target| target.class)
    }

    /// Returns which servers `task` stops on `node`, if the node runs them.
    pub fn outage(&self, node: &str, task: Task) -> Outage {
        match (self.targets.get(node), task) {
            (Some(target), Task::Apply | Task::Revert) => target.outage,
            _ if task.stops_servers() => Outage::Etcd,
            _ => Outage::None,
        }
    }

    /// Whether the plan drains any node.
    pub fn drains(&self) -> bool {
        self.work.is_upgrade() || self.targets.values().any(|target| target.class >= Class::Drain)
    }

    pub fn reboots(&self, node: &str, task: Task) -> bool {
        matches!(task, Task::Boot | Task::Apply | Task::Revert) && self.class_of(node) == Class::Reboot
    }

    /// Returns the task that changes a node. It follows the node's drain, if there is one.
    pub fn main_task(&self) -> Task {
        if self.work.is_upgrade() { Task::Boot } else { Task::Apply }
    }

    /// Returns the first disruptive task of a node that runs a kubelet.
    pub(super) fn first_task(&self, node: &str) -> Task {
        if self.class_of(node) >= Class::Drain { Task::Drain } else { Task::Apply }
    }
}
