//! Holds the cluster state that the upgrade coordinator read in one poll, and writes the nodes' task assignments.

use std::net::Ipv4Addr;

use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::objects::Node;
use host::api::upgrade::{UpgradeState, set_assignment, set_host_status, update};
use host::error::StepError;
use host::kube::KubeError;
use model::role::ControlPlaneRole;
use model::upgrade::{Assignment, NodeStatus};

/// The Nodes and the upgrade state that the coordinator read in one poll of the cluster.
pub struct ClusterView<'a> {
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
    pub upgrade_state: &'a UpgradeState,
    pub nodes: Vec<Node>,
    /// The upgrade status of every Node, and of each load balancer and external etcd node in the upgrade plan.
    pub members: Vec<NodeStatus>,
}

impl ClusterView<'_> {
    /// Returns the upgrade status of the node `name`.
    ///
    /// Panics if `name` is not in `members`. This cannot happen if `name` comes from an action that
    /// [`model::upgrade::next()`] returned.
    pub fn member(&self, name: &str) -> &NodeStatus {
        self.members
            .iter()
            .find(|member| member.name == name)
            .expect("a node selected for an upgrade action should be in the list of node statuses")
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// Returns the address of the node `name` if that node runs an etcd member, otherwise `None`.
    pub fn etcd_of(&self, name: &str, role: &ControlPlaneRole) -> Option<Ipv4Addr> {
        match &role.etcd {
            Some(members) => members.iter().find(|(member, _)| member.as_str() == name).map(|(_, at)| *at),
            None => self.node(name).filter(|node| node.is_control_plane())?.address(),
        }
    }

    pub fn assignment_of(&self, name: &str) -> &Assignment {
        self.member(name).assignment.as_ref().expect("the node should have an assigned upgrade task")
    }

    /// Assigns an upgrade task to the node `name`, or clears the node's task if `assignment` is `None`.
    ///
    /// If `unschedulable` is set, also cordons (`true`) or uncordons (`false`) the Node in the same API request. Load
    /// balancers and external etcd nodes have no Node object, so `unschedulable` is ignored for them.
    pub fn patch(
        &self,
        name: &str,
        unschedulable: Option<bool>,
        assignment: Option<&Assignment>,
    ) -> Result<(), StepError> {
        let member = self.member(name);
        if !member.role.runs_kubelet() {
            let updated = NodeStatus { assignment: assignment.cloned(), ..member.clone() };
            return update(self.client, &set_host_status(&updated)).map_err(retryable);
        }
        set_assignment(self.client, name, unschedulable, assignment).map_err(retryable)
    }
}

pub fn retryable(error: KubeError) -> StepError {
    StepError::transient(error.to_string(), "wait for the automatic retry")
}
