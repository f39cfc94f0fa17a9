//! Checks the health of a cluster from the workstation.
//!
//! [`collect`] queries the API servers and the neighbour table. [`mod@evaluate`] turns the responses into findings,
//! without any input or output, and [`text`] formats them.

mod check;
mod collect;
pub mod consistency;
mod dns;
mod drift;
mod evaluate;
mod finding;
mod kubelets;
pub mod ledgers;
mod network_policies;
pub mod node_reports;
mod pod_network;
mod settle;
mod snapshots;
mod text;
mod tls;
mod versions;
mod vip;
mod writes;

use std::net::Ipv4Addr;

use serde::{Serialize, Serializer};
use time::OffsetDateTime;

pub use check::check;
pub use evaluate::evaluate;
pub use finding::{Finding, Reason};
use host::api::dns::Dns;
use host::api::objects::{ConfigMap, Deployment, EndpointSlice, Lease, Node, Pod};
use model::role::shared::Snapshots;
pub use network_policies::NetworkPolicies;
pub use settle::settle;
pub use tls::{Certificate, Refusal};

/// The raw results of all queries.
#[derive(Debug, Clone)]
pub struct Observations {
    pub now: OffsetDateTime,
    /// The address at which the API responded.
    pub server: String,
    /// The error of the endpoint, if a control plane node was queried instead.
    pub endpoint_error: Option<String>,
    /// The cluster file's VIP, if the kubeconfig has another IP address.
    pub moved_vip: Option<Ipv4Addr>,
    /// The API server's version.
    pub version: String,
    pub nodes: Vec<Node>,
    /// The pods of kube-system.
    pub pods: Vec<Pod>,
    /// The ConfigMap `kubeadm-config`.
    pub kubeadm: Option<ConfigMap>,
    /// The Deployment of cluster DNS.
    pub coredns: Option<Deployment>,
    /// The EndpointSlices of the Service of cluster DNS.
    pub dns_slices: Vec<EndpointSlice>,
    /// The ID and the expiry of each bootstrap token, never its secret.
    pub tokens: Vec<Token>,
    /// The API server's clock, to the second.
    pub server_time: Option<OffsetDateTime>,
    /// The Leases of the Nodes, which each kubelet renews.
    pub leases: Vec<Lease>,
    /// The expiry of each kubelet's certificate.
    pub kubelets: Vec<KubeletExpiry>,
    /// The pods that were probed through the API server, with any errors.
    pub reached: Vec<Probe>,
    /// Empty if the cluster file ignores policies.
    pub network_policies: NetworkPolicies,
    /// The snapshot settings, if there is a cluster file.
    pub snapshots: Option<Snapshots>,
    /// Whether the cluster file has `adopted = true`.
    pub is_adopted: bool,
    /// The size of etcd's database in bytes.
    pub database: Option<u64>,
    /// The response to `/readyz?verbose`, or why there was none.
    pub readyz: Result<String, String>,
    pub ca: Option<OffsetDateTime>,
    pub admin: Option<OffsetDateTime>,
    /// Whether the API was queried through a forwarded port, through which no other node is reachable.
    pub forwarded: bool,
    pub planes: Vec<ApiServerProbe>,
    pub vip: Option<VipProbe>,
    /// The nodes of the cluster file, if there is one.
    pub expected: Vec<Expected>,
    pub external_etcd: Vec<Probe>,
}

/// The name of a Node, and the expiry of its kubelet's certificate if that is known.
pub type KubeletExpiry = (String, Option<OffsetDateTime>);

#[derive(Debug, Clone, PartialEq)]
pub struct Token {
    pub id: String,
    pub ends: Option<OffsetDateTime>,
}

/// A node of the cluster file that must be in the API.
#[derive(Debug, Clone, PartialEq)]
pub struct Expected {
    pub name: String,
    pub control_plane: bool,
}

/// The certificate that a control plane's API server presents.
#[derive(Debug, Clone, PartialEq)]
pub struct ApiServerProbe {
    pub node: String,
    pub certificate: Result<Certificate, Refusal>,
}

/// The result of probing an external etcd member, or the pods of a node.
#[derive(Debug, Clone, PartialEq)]
pub struct Probe {
    pub name: String,
    pub error: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct VipProbe {
    pub address: String,
    /// The VIP owner and the evidence, or why the owner is unknown.
    pub holder: Result<(String, &'static str), String>,
}

/// The state of the cluster, its problems, and the checks that were skipped.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterStatus {
    pub version: u32,
    pub server: String,
    pub state: Health,
    /// The released spelling of `state`: whether there are no findings.
    pub well: bool,
    pub kubernetes: String,
    pub nodes: Vec<NodeRow>,
    pub control_planes: Vec<PlaneRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub external_etcd: Vec<EtcdRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vip: Option<VipRow>,
    pub dns: DnsRow,
    pub certificates: Vec<CertificateRow>,
    pub findings: Vec<Finding>,
    /// The differences from the cluster file. `None` without access to the node API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drift: Option<crate::client::diff::Diff>,
    /// Present while the cluster is being adopted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<crate::client::migration::Migration>,
    /// Remarks that are no faults, and what could not be checked from here.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    Healthy,
    Unhealthy,
}

#[derive(Debug, Clone, Serialize)]
pub struct NodeRow {
    pub name: String,
    pub roles: Vec<String>,
    pub ready: bool,
    pub version: String,
    pub taints: Vec<String>,
    /// The conditions that are true and should not be, such as `MemoryPressure`.
    pub pressure: Vec<String>,
    /// The version of the node's image, as the node itself reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The hash by which the node's kernel verifies the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_hash: Option<String>,
}

/// A control plane: the state of each of its static pods is "ok", or what is wrong.
#[derive(Debug, Clone, Serialize)]
pub struct PlaneRow {
    pub node: String,
    pub apiserver: String,
    pub controller_manager: String,
    pub scheduler: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct EtcdRow {
    pub name: String,
    pub state: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct VipRow {
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// How the owner was determined, or why it is unknown.
    pub how: String,
}

/// Whether names are resolved in the cluster.
#[derive(Debug, Clone, Serialize)]
pub struct DnsRow {
    #[serde(serialize_with = "dns_in_words")]
    pub state: Dns,
    /// The nodes on which CoreDNS runs.
    pub nodes: Vec<String>,
}

/// The state of cluster DNS in words: "ok", "disabled", or why names are not resolved.
fn dns_words(state: &Dns) -> &str {
    match state {
        Dns::Available => "ok",
        Dns::Disabled => "disabled",
        Dns::Unavailable(why) => why,
    }
}

fn dns_in_words<S: Serializer>(state: &Dns, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(dns_words(state))
}

#[derive(Debug, Clone, Serialize)]
pub struct CertificateRow {
    pub what: String,
    /// A date such as `2027-11-24`.
    pub ends: String,
    pub days: i64,
}
