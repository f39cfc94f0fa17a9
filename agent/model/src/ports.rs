//! The ports of a node, TCP unless a comment names another protocol
//! (<https://kubernetes.io/docs/reference/networking/ports-and-protocols/>).

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

/// The API server's port on every control plane, kubeadm's default for `bindPort`.
pub const API_SERVER: u16 = 6443;
pub const ETCD_CLIENT: u16 = 2379;
pub const ETCD_PEER: u16 = 2380;
/// etcd's metrics and health, without TLS and only on loopback, as kubeadm configures them.
pub const ETCD_METRICS: u16 = 2381;
pub const KUBELET: u16 = 10250;
/// The kubelet's health check, on loopback.
pub const KUBELET_HEALTH: u16 = 10248;
/// kube-proxy's metrics, on loopback.
pub const KUBE_PROXY_METRICS: u16 = 10249;
/// kube-proxy's health check.
pub const KUBE_PROXY: u16 = 10256;
pub const CONTROLLER_MANAGER: u16 = 10257;
pub const SCHEDULER: u16 = 10259;
/// The API server's default range for Services of type NodePort.
pub const NODE_PORTS: RangeInclusive<u16> = 30000..=32767;

/// The node API's port.
pub const NODE_API: u16 = 6440;
/// The node API's port in a cluster whose endpoint uses [`NODE_API`].
pub const NODE_API_ALTERNATE: u16 = 6439;
/// The port on which agents answer each other while a cluster is formed.
pub const WAITING_ROOM: u16 = 6442;
/// The port on which the rollout coordinator polls every node but a worker.
pub const UPGRADE: u16 = 6441;
/// The proxy's port on a control plane, where the API server has 6443.
pub const STACKED_PROXY: u16 = 8443;
/// haproxy's statistics page, and the health check of both proxies.
pub const PROXY_STATS: u16 = 8888;

/// A program, and the ports on which it listens.
pub type Listener = (&'static str, RangeInclusive<u16>);

/// etcd's ports, on every machine that runs it.
pub const ETCD: Listener = ("etcd", ETCD_CLIENT..=ETCD_METRICS);
/// The ports of every machine with a kubelet.
pub const NODE: [Listener; 5] = [
    ("the kubelet", KUBELET..=KUBELET),
    ("the kubelet", KUBELET_HEALTH..=KUBELET_HEALTH),
    ("kube-proxy", KUBE_PROXY..=KUBE_PROXY),
    ("kube-proxy", KUBE_PROXY_METRICS..=KUBE_PROXY_METRICS),
    ("NodePort services", NODE_PORTS),
];
/// The ports of a control plane in addition to [`NODE`], and to [`ETCD`] if it runs etcd.
pub const CONTROL_PLANE: [Listener; 3] = [
    ("the API server", API_SERVER..=API_SERVER),
    ("the controller manager", CONTROLLER_MANAGER..=CONTROLLER_MANAGER),
    ("the scheduler", SCHEDULER..=SCHEDULER),
];

/// The addresses on which a program listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bind {
    All,
    Loopback,
    Only(Ipv4Addr),
}

/// A port that Kindling or Kubernetes uses on a node, and that no pod may therefore claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reserved {
    pub user: &'static str,
    pub port: u16,
    /// `TCP` or `UDP`, as in a pod's `ports`.
    pub protocol: &'static str,
    pub bind: Bind,
}

/// What decides which ports a node with a kubelet uses.
#[derive(Debug, Clone, Copy)]
pub struct Services {
    pub is_control_plane: bool,
    pub has_etcd: bool,
    pub has_kube_proxy: bool,
    pub node_api: u16,
    pub vxlan: Option<u16>,
    /// The VIP and the port of the endpoint, if its proxy runs on this node.
    pub proxy: Option<(Ipv4Addr, u16)>,
}

impl Services {
    pub fn reserved(&self) -> Vec<Reserved> {
        const ON_LOOPBACK: [u16; 5] =
            [ETCD_METRICS, KUBELET_HEALTH, KUBE_PROXY_METRICS, CONTROLLER_MANAGER, SCHEDULER];
        let one = |user, port| (user, port..=port);
        let mut listeners =
            Vec::from_iter(NODE.into_iter().filter(|(user, ports)| {
                *ports != NODE_PORTS && (self.has_kube_proxy || *user != "kube-proxy")
            }));
        listeners.push(one("the node API", self.node_api));
        if self.is_control_plane {
            listeners.extend(CONTROL_PLANE);
            listeners.extend([one("the bootstrap vote", WAITING_ROOM), one("rollouts", UPGRADE)]);
        }
        listeners.extend(self.has_etcd.then_some(ETCD));
        listeners.extend(self.proxy.map(|_| one("the health check of the endpoint's proxy", PROXY_STATS)));
        let tcp = listeners.into_iter().flat_map(|(user, ports)| {
            ports.map(move |port| {
                let bind = if ON_LOOPBACK.contains(&port) { Bind::Loopback } else { Bind::All };
                Reserved { user, port, protocol: "TCP", bind }
            })
        });
        let endpoint = self.proxy.map(|(vip, port)| Reserved {
            user: "the API endpoint",
            port,
            protocol: "TCP",
            bind: Bind::Only(vip),
        });
        let vxlan = self.vxlan.map(|port| Reserved {
            user: "flannel's VXLAN",
            port,
            protocol: "UDP",
            bind: Bind::All,
        });
        endpoint.into_iter().chain(tcp).chain(vxlan).collect()
    }
}
