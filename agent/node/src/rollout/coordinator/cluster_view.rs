//! Holds the cluster state that the coordinator read in one poll, and writes assignments.

use std::net::Ipv4Addr;

use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::objects::Node;
use host::api::upgrade::{UpgradeState, note, set_assignment, update};
use host::error::StepError;
use host::kube::KubeError;
use model::role::ControlPlaneRole;
use model::upgrade::{Assignment, NodeStatus};

/// The cluster state from one poll.
pub struct ClusterView<'a> {
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
    pub upgrade_state: &'a UpgradeState,
    pub nodes: Vec<Node>,
    /// The status of every Node and of each host in the plan that has no Node object.
    pub members: Vec<NodeStatus>,
}

impl ClusterView<'_> {
    /// The status of a node that [`model::upgrade::next()`] selected. Panics if `name` is not in `members`.
    pub fn member(&self, name: &str) -> &NodeStatus {
        self.members.iter().find(|member| member.name == name).expect("the node was selected from this list")
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// The address of the node `name`, if it runs an etcd member.
    pub fn etcd_of(&self, name: &str, role: &ControlPlaneRole) -> Option<Ipv4Addr> {
        match &role.etcd {
            Some(members) => members.iter().find(|(member, _)| member.as_str() == name).map(|(_, at)| *at),
            None => self.node(name).filter(|node| node.is_control_plane())?.address(),
        }
    }

    pub fn assignment_of(&self, name: &str) -> &Assignment {
        self.member(name).assignment.as_ref().expect("called only for nodes with an assigned task")
    }

    /// Sets or removes a node's assignment. `unschedulable` is ignored for a host without a Node object.
    pub fn patch(
        &self,
        name: &str,
        unschedulable: Option<bool>,
        assignment: Option<&Assignment>,
    ) -> Result<(), StepError> {
        let member = self.member(name);
        if !member.role.runs_kubelet() {
            let given = NodeStatus { assignment: assignment.cloned(), ..member.clone() };
            return update(self.client, &note(&given)).map_err(retryable);
        }
        set_assignment(self.client, name, unschedulable, assignment).map_err(retryable)
    }
}

pub fn retryable(error: KubeError) -> StepError {
    StepError::transient(error.to_string(), "wait for the automatic retry")
}
