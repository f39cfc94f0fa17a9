//! Defines the coordinator and the state that it keeps in memory.

use std::collections::BTreeMap;

use super::node_checks::NodeChecks;
use host::Host;
use host::api::drain::RebootDrain;
use model::role::{ControlPlaneRole, NodeSpec};

pub struct Coordinator<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
}

/// The only state that is not stored in the cluster. A new coordinator starts each drain and each check again.
#[derive(Default)]
pub struct Progress {
    /// The drains, keyed by node name and start time.
    pub(super) drains: BTreeMap<(String, u64), RebootDrain>,
    /// The health checks, keyed by node name and by the start time of the assignment, if the node has one.
    pub(super) checks: BTreeMap<(String, Option<u64>), NodeChecks>,
    /// The number of Nodes at the last poll.
    pub(super) nodes: usize,
    /// The number of polls that follow each other quickly, because an action has completed and the next may soon be due.
    pub(super) quick_polls: u8,
    /// The highest number of updated add-on pods that a poll has seen.
    pub(super) updated_addon_pods: Option<usize>,
}

/// The reason why this node stops acting as the upgrade coordinator.
pub enum End {
    /// The upgrade has finished, or has stopped and needs an operator.
    Over,
    /// This node is about to reboot, so another control plane node must take over.
    HandOver,
}
