//! Checks that the cluster is healthy enough before an upgrade or a rollback takes another node out of service.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::cluster_view::ClusterView;
use host::api::admin_client::{AdminClient, administrator};
use host::api::etcd::Etcd;
use host::api::lease;
use host::api::objects::Node;
use host::api::paths::READYZ;
use host::kube::Server;
use host::retry::Reason;
use model::ports::API_SERVER;
use model::role::components::Component;
use model::role::types::RoleName;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::{NodeStatus, Plan, Task};

pub struct HealthGate<'a> {
    pub client: &'a AdminClient<'a>,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
}

impl HealthGate<'_> {
    /// Checks that the cluster is healthy enough to take a node out of service:
    ///
    /// - All control plane nodes, load balancers and external etcd nodes in `members` are ready.
    /// - All upgraded workers are Ready.
    /// - All API servers and etcd members are healthy.
    /// - No control plane restart or etcd membership change is in progress.
    ///
    /// The error describes the first check that failed.
    pub fn check(&self, nodes: &[Node], members: &[NodeStatus], plan: &Plan) -> Result<(), Reason> {
        let is_unready = |member: &&NodeStatus| member.role != RoleName::Worker && !member.ready;
        if let Some(member) = members.iter().find(is_unready) {
            return Err(format!("{} is not ready", member.name).into());
        }
        let has_failed_later = |member: &&NodeStatus| {
            !member.ready
                && plan.includes(&member.name)
                && member.is_upgraded(plan)
                && member.assignment.is_none()
                && !member.is_skipped(plan)
        };
        if let Some(member) = members.iter().find(has_failed_later) {
            let name = &member.name;
            let what = if plan.changes_image() { "runs the new image" } else { "has finished its task" };
            return Err(format!("{name} {what} and is not Ready; to continue without this worker, run `kindling rollout resume --skip {name}`").into());
        }
        // Check the API server on each control plane Node. If an etcd member has no Node, the etcd check below detects
        // it.
        let control_planes = nodes.iter().filter(|node| node.is_control_plane());
        let addresses =
            control_planes.map(|node| self.api_server(node)).collect::<Result<BTreeSet<_>, _>>()?;
        let etcd_hosts = match &self.role.etcd {
            None => addresses,
            Some(external) if plan.changes_image() => external.values().copied().collect(),
            // The role file may list a member that has been removed, or that has not booted yet.
            Some(_) => {
                plan.machines.values().filter(|it| it.role == RoleName::Etcd).map(|it| it.address).collect()
            }
        };
        let etcd =
            Etcd::of_control_plane(self.client.host(), self.role).map_err(|error| error.to_string())?;
        etcd.check_health(&etcd_hosts).map_err(|error| error.to_string())?;
        self.check_no_other_work()
    }

    /// Checks that a rollback can run `task` on the node `name` without causing an outage.
    ///
    /// Unlike [`Self::check`], this tolerates failed nodes, because they are a common reason for a rollback.
    pub fn check_rollback(&self, view: &ClusterView<'_>, name: &str, task: Task) -> Result<(), Reason> {
        let member = view.member(name);
        let works = |member: &NodeStatus| member.ready && !member.has_failing_server;
        let mut peers = view.members.iter().filter(|it| it.role == member.role && it.name != name).peekable();
        let is_redundant = matches!(member.role, RoleName::ControlPlane | RoleName::LoadBalancer);
        if is_redundant && works(member) && peers.peek().is_some() && !peers.any(works) {
            return Err(format!("{name} is the last working node with the role {}", member.role).into());
        }
        // Only the node knows whether reverting kubeadm's changes restarts its etcd member, so the node checks the quorum.
        if let Some(address) = view.etcd_of(name, self.role).filter(|_| task != Task::Kubeadm) {
            let hosts = view.members.iter().filter_map(|it| view.etcd_of(&it.name, self.role)).collect();
            let etcd =
                Etcd::of_control_plane(self.client.host(), self.role).map_err(|error| error.to_string())?;
            etcd.check_can_stop(address, &hosts).map_err(|error| format!("cannot reboot {name}: {error}"))?;
        }
        self.check_no_other_work()
    }

    /// Whether the API server or the etcd member of the node `name` is failing.
    pub fn has_failing_server(&self, view: &ClusterView<'_>, name: &str) -> bool {
        let etcd_fails = |address| {
            Etcd::of_control_plane(self.client.host(), self.role)
                .is_ok_and(|etcd| etcd.answers(address).is_err())
        };
        view.node(name).is_some_and(|node| node.is_control_plane() && self.api_server(node).is_err())
            || view.etcd_of(name, self.role).is_some_and(etcd_fails)
    }

    fn check_no_other_work(&self) -> Result<(), Reason> {
        // A control plane restart or an etcd membership change may have started before the upgrade.
        for name in [lease::CONTROL_PLANE, lease::ETCD_JOIN] {
            if let Some(work) = lease::work_under(self.client, name)? {
                return Err(work.into());
            }
        }
        Ok(())
    }

    /// Checks that the controller manager and the scheduler each have a leader. Both are needed to replace the pods
    /// that a drain evicts.
    ///
    /// After a restart, neither component does any work until it acquires its leader election Lease.
    pub fn check_component_leaders(&self) -> Result<(), Reason> {
        for name in [Component::ControllerManager, Component::Scheduler].map(Component::name) {
            if lease::is_leaderless(self.client, name)? {
                return Err(format!(
                    "{name} has no leader: its leader election Lease has not been renewed recently, or the Lease holder's clock is behind"
                )
                .into());
            }
        }
        Ok(())
    }

    /// Checks that the API server on the control plane node `node` is ready, and returns that node's address.
    fn api_server(&self, node: &Node) -> Result<Ipv4Addr, Reason> {
        let host = self.client.host();
        let address = node.address().ok_or_else(|| format!("node {} has no IP address", node.name()))?;
        let credentials = administrator(host, self.spec, self.role).map_err(|error| error.to_string())?;
        let server = Server::at(&self.spec.ca, address, API_SERVER);
        let ready = host.get(&server, &credentials, READYZ, Duration::from_secs(5));
        ready.map_err(|error| format!("the API server on {} is not ready: {error}", node.name()))?;
        Ok(address)
    }
}
