//! The state of a cluster, checked from the workstation (`kindling status --cluster`).
//!
//! [`ask`] collects the *answers* of the API, of each control plane's TLS and of the neighbour table. [`mod@judge`]
//! makes the *survey* of them, without any input or output, and [`show`] prints it.

mod ask;
mod command;
pub mod consistency;
mod dns;
mod drift;
mod finding;
mod judge;
mod kubelets;
mod node_reports;
mod pod_network;
mod show;
mod snapshots;
mod tls;
mod versions;
mod vip;
mod writes;

use serde::{Serialize, Serializer};
use time::OffsetDateTime;

pub use ask::{reach, refused};
pub use command::{connect, connect_to_sign, run};
pub use finding::{Finding, Reason};
use host::api::dns::Dns;
use host::api::objects::{ConfigMap, Deployment, EndpointSlice, Lease, Node, Pod};
pub use judge::judge;
use model::role::shared::Snapshots;
pub use node_reports::watch;
pub use tls::{Certificate, Refusal};

/// All answers, as they were given.
#[derive(Debug, Clone)]
pub struct Answers {
    pub now: OffsetDateTime,
    /// The address at which the API answered.
    pub server: String,
    /// Why the endpoint did not answer, where a control plane was asked in its place.
    pub endpoint_error: Option<String>,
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
    /// The id and the end of each bootstrap token, never its secret.
    pub tokens: Vec<Token>,
    /// The API server's clock, to the second.
    pub server_time: Option<OffsetDateTime>,
    /// The Leases of the Nodes, which each kubelet renews.
    pub leases: Vec<Lease>,
    /// The ends of the kubelets' certificates.
    pub kubelets: Vec<KubeletEnd>,
    /// The pods that the API server was asked to reach, and why it could not.
    pub reached: Vec<Reached>,
    /// What the cluster file says of snapshots, where there is one.
    pub snapshots: Option<Snapshots>,
    /// The size of etcd's database in bytes.
    pub database: Option<u64>,
    /// The answer to `/readyz?verbose`, or why there was none.
    pub readyz: Result<String, String>,
    pub ca: Option<OffsetDateTime>,
    pub admin: Option<OffsetDateTime>,
    /// Whether the API was asked through a port of this machine, from which no other machine of the cluster is
    /// reached.
    pub forwarded: bool,
    pub planes: Vec<PlaneAnswer>,
    pub vip: Option<VipAnswer>,
    /// The nodes of the cluster file, where there is one.
    pub expected: Vec<Expected>,
    pub external_etcd: Vec<Reached>,
}

/// The name of a Node, and the end of its kubelet's certificate where it is known.
pub type KubeletEnd = (String, Option<OffsetDateTime>);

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
pub struct PlaneAnswer {
    pub node: String,
    pub certificate: Result<Certificate, Refusal>,
}

/// What was to be reached, a member of an external etcd or the pods of a node, and why it was not.
#[derive(Debug, Clone, PartialEq)]
pub struct Reached {
    pub name: String,
    pub error: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct VipAnswer {
    pub address: String,
    /// The holder and what shows it, or why the holder is not known.
    pub holder: Result<(String, &'static str), String>,
}

/// The result: what is there, what is wrong, and what could not be checked.
#[derive(Debug, Clone, Serialize)]
pub struct Survey {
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
    pub drift: Option<crate::apply::diff::Diff>,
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
    /// How the holder is known, or why it is not.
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
