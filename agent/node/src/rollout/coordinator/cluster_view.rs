//! Reads the cluster state for one poll of the upgrade coordinator, and writes the nodes' task assignments.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::objects::{Node, Patch};
use host::api::read::Reader;
use host::api::upgrade::{UpgradeState, annotate, node_status, set_assignment, set_host_status, update};
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use model::ports::UPGRADE;
use model::role::ControlPlaneRole;
use model::upgrade::{ASSIGNMENT, Assignment, NodeStatus, Plan, Task};

/// The maximum size of the upgrade status that the coordinator accepts from a load balancer or external etcd node.
const MAX_STATUS_BYTES: usize = 8 << 10;

/// The Nodes and the upgrade state that the coordinator read in one poll of the cluster.
pub struct ClusterView<'a> {
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
    pub upgrade_state: &'a UpgradeState,
    pub nodes: Vec<Node>,
    /// The upgrade status of every Node, and of each load balancer and external etcd node in the upgrade plan.
    pub members: Vec<NodeStatus>,
}

impl<'a> ClusterView<'a> {
    /// Lists the Nodes, and polls each load balancer and external etcd node for its upgrade status.
    pub fn read(
        client: &'a AdminClient<'a>,
        lock: &'a Lock<'a>,
        upgrade_state: &'a UpgradeState,
    ) -> Result<Self, KubeError> {
        let nodes = client.nodes()?;
        let mut members: Vec<NodeStatus> = nodes.iter().map(node_status).collect();
        for last_status in &upgrade_state.machines {
            members.push(poll_host(client, &upgrade_state.upgrade_spec.plan, last_status)?);
        }
        Ok(Self { client, lock, upgrade_state, nodes, members })
    }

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
        let result = set_assignment(self.client, name, unschedulable, assignment);
        let is_recovery = self.upgrade_state.upgrade_spec.plan.is_rollback()
            || assignment.is_some_and(|it| it.task == Task::Revert);
        if result.is_ok() || !is_recovery {
            return result.map_err(retryable);
        }
        // The new image may have broken an admission webhook for Nodes, so a rollback cannot depend on the cordon.
        self.client.patch_node_metadata(name, &annotate(ASSIGNMENT, assignment)).map_err(retryable)?;
        if unschedulable.is_some()
            && let Err(error) =
                self.client.patch_node(name, &Patch::default().with_unschedulable(unschedulable))
        {
            log::warn!("{name}: cannot cordon or uncordon the node; the rollback continues: {error}");
        }
        Ok(())
    }
}

/// Polls a load balancer or external etcd node for its upgrade status, and stores the status in the cluster if it has
/// changed.
///
/// A host that does not respond keeps its last status but is marked as not ready.
fn poll_host(
    client: &AdminClient<'_>,
    plan: &Plan,
    last_status: &NodeStatus,
) -> Result<NodeStatus, KubeError> {
    let (host, address) =
        (client.host(), SocketAddr::from((plan.machines[&last_status.name].address, UPGRADE)));
    let response = if host.accepts(address, Duration::from_secs(1)) {
        host.read_url(&format!("http://{address}/"), Duration::from_secs(3)).ok()
    } else {
        None
    };
    // Limit the size, because the response is unauthenticated and is stored in the cluster.
    let response = response.filter(|text| text.len() <= MAX_STATUS_BYTES);
    let reported = response.and_then(|text| serde_json::from_str::<NodeStatus>(&text).ok());
    let now = match reported.filter(|reported| reported.name == last_status.name) {
        Some(NodeStatus { ready, has_vip, image, report, .. }) => {
            NodeStatus { ready, has_vip, image, report, ..last_status.clone() }
        }
        None => NodeStatus { ready: false, ..last_status.clone() },
    };
    if now != *last_status {
        update(client, &set_host_status(&now))?;
    }
    Ok(now)
}

pub fn retryable(error: KubeError) -> StepError {
    StepError::transient(error.to_string(), "wait for the automatic retry")
}
