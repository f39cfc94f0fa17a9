//! Checks that the cluster is fully healthy before the upgrade takes another node out of service.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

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
use model::upgrade::NodeStatus;

pub struct HealthGate<'a> {
    pub client: &'a AdminClient<'a>,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
}

impl HealthGate<'_> {
    /// Checks that the cluster is healthy enough to take a node out of service:
    ///
    /// - All control plane nodes, load balancers and external etcd nodes in `members` are ready.
    /// - All API servers and etcd members are healthy.
    /// - No control plane restart or etcd membership change is in progress.
    ///
    /// The error describes the first check that failed.
    pub fn check(&self, nodes: &[Node], members: &[NodeStatus]) -> Result<(), Reason> {
        let is_unready = |member: &&NodeStatus| member.role != RoleName::Worker && !member.ready;
        if let Some(member) = members.iter().find(is_unready) {
            return Err(format!("{} is not ready", member.name).into());
        }
        // Check the API server on each control plane Node. If an etcd member has no Node, the etcd check below detects
        // it.
        let control_planes = nodes.iter().filter(|node| node.is_control_plane());
        let addresses =
            control_planes.map(|node| self.api_server(node)).collect::<Result<BTreeSet<_>, _>>()?;
        let etcd_hosts =
            self.role.etcd.as_ref().map_or(addresses, |external| external.values().copied().collect());
        let etcd =
            Etcd::of_control_plane(self.client.host(), self.role).map_err(|error| error.to_string())?;
        etcd.check_health(&etcd_hosts).map_err(|error| error.to_string())?;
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
