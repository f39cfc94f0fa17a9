//! The facts about a cluster that the operator supplies.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use ipnet::IpNet;

use model::role::types::{ClusterName, DnsName};

/// What the Kubernetes API cannot tell about the cluster.
pub struct Site {
    pub name: Option<ClusterName>,
    /// Each gateway with the prefix length of its subnet.
    pub gateways: Vec<IpNet>,
    /// `None` if the endpoint stays outside Kindling.
    pub vip: Option<Ipv4Addr>,
    /// Whether an API server with a certificate from this CA bundle responds at an address.
    pub serves_cluster: fn(SocketAddr, &str) -> bool,
    pub load_balancers: Vec<(DnsName, Ipv4Addr)>,
    pub dns: Vec<Ipv4Addr>,
    /// The copy of /etc/kubernetes.
    pub copy: PathBuf,
}
