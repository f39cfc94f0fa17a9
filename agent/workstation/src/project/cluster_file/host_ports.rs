//! Finds the ports of Kindling that a pod claims. `check` applies this to the manifests, and `status` to the cluster.

use std::fmt;
use std::net::IpAddr;

use super::cluster::Cluster;
use host::api::objects::{PodSpec, Port};
use model::ports::{Bind, NODE_API, Reserved, Services};
use model::role::shared::FlannelBackend;
use model::role::types::{EndpointBy, ProxyKind, RoleName};

/// Returns the ports that a node with a kubelet uses. Without a cluster file, returns those of every cluster.
pub fn reserved(cluster: Option<&Cluster>, is_control_plane: bool) -> Vec<Reserved> {
    let endpoint = cluster
        .map(|it| &it.endpoint)
        .filter(|it| it.by == EndpointBy::Stacked && it.proxy != ProxyKind::None);
    let vxlan =
        cluster.filter(|it| it.images.has_addon("flannel") && it.flannel.backend == FlannelBackend::Vxlan);
    let services = Services {
        is_control_plane,
        has_etcd: is_control_plane && cluster.is_some_and(|it| it.etcd_role() == RoleName::ControlPlane),
        has_kube_proxy: cluster.is_some_and(|it| it.setup.kube_proxy.enabled),
        node_api: cluster.map_or(NODE_API, Cluster::node_api_port),
        vxlan: vxlan.map(|it| it.flannel.vxlan_port),
        proxy: endpoint.filter(|_| is_control_plane).and_then(|it| Some((it.vip?, it.port))),
    };
    services.reserved()
}

/// A pod's claim to a reserved port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conflict {
    pub reserved: Reserved,
    pub is_host_network: bool,
}

impl Conflict {
    /// Returns the conflict of one of the [`PodSpec::node_ports`] of `pod`.
    pub fn of(pod: &PodSpec, port: &Port, reserved: &[Reserved]) -> Option<Self> {
        let number = if pod.host_network { port.container_port } else { port.host_port };
        let protocol = if port.protocol.is_empty() { "TCP" } else { &port.protocol };
        let overlaps = |bind| match (port.host_ip.parse(), bind) {
            (Ok(IpAddr::V6(_)), _) => false,
            (Ok(IpAddr::V4(ip)), Bind::Loopback) => ip.is_unspecified() || ip.is_loopback(),
            (Ok(IpAddr::V4(ip)), Bind::Only(address)) => ip.is_unspecified() || ip == address,
            (Err(_), _) | (_, Bind::All) => true,
        };
        let reserved =
            *reserved.iter().find(|it| (it.port, it.protocol) == (number, protocol) && overlaps(it.bind))?;
        Some(Self { reserved, is_host_network: pod.host_network })
    }

    /// A pod on the host network can listen on the node's address beside a program on loopback, as a metrics proxy does.
    /// A `hostPort` redirects the traffic of all addresses.
    pub fn may_be_harmless(&self) -> bool {
        self.is_host_network && self.reserved.bind == Bind::Loopback
    }
}

/// Continues a sentence that starts with the workload.
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Reserved { user, port, protocol, .. } = self.reserved;
        let how = if self.is_host_network { "on the host network" } else { "as a hostPort" };
        write!(f, "claims port {port}/{protocol} {how}, but that is the port of {user}")
    }
}
