//! The result of an evaluation, as `kindling status` prints it.

use serde::{Serialize, Serializer};

use super::Finding;
use host::api::dns::Dns;

/// The state of the cluster, its problems, and the checks that were skipped.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterStatus {
    pub version: u32,
    pub server: String,
    pub state: Health,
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
pub(super) fn dns_words(state: &Dns) -> &str {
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
