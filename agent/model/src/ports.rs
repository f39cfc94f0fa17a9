//! The ports of a node, TCP unless a comment names another protocol
//! (<https://kubernetes.io/docs/reference/networking/ports-and-protocols/>).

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
