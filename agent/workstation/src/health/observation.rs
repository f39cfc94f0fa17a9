//! What was seen of a cluster at one time. These types hold data, and no judgement.

use std::collections::BTreeMap;

use serde_json::Value;
use time::OffsetDateTime;

use super::{Certificate, Refusal};
use crate::client::diff::Diff;
use crate::client::node_api::NodeError;
use host::api::events::Event;
use host::api::objects::{ConfigMap, Controller, EndpointSlice, Lease, Node, Pod};
use host::api::setup_record::Record;
use model::ledger::summary::Summary;
use model::node_api::views::{NodeStatus, StoredSnapshot};

/// The response of each node that was queried, by the node's name.
pub type ByNode<T> = BTreeMap<String, Result<T, NodeError>>;

#[derive(Debug, Clone)]
pub struct Observation {
    /// The workstation's clock.
    pub now: OffsetDateTime,
    pub route: Route,
    /// `None` without a kubeconfig.
    pub api: Option<Result<Api, ApiFailure>>,
    /// Empty without a credential for the node API.
    pub reports: ByNode<NodeStatus>,
    /// The ledger of each control plane node that has joined and has sent its report.
    pub ledgers: ByNode<Summary>,
    /// The snapshots of each etcd member that has joined and has sent its report.
    pub snapshots: ByNode<Vec<StoredSnapshot>>,
    /// The differences from the cluster file, if they were requested.
    pub drift: Option<Diff>,
}

impl Observation {
    /// An observation in which nothing was queried.
    pub fn empty(now: OffsetDateTime) -> Self {
        Self {
            now,
            route: Route::default(),
            api: None,
            reports: ByNode::new(),
            ledgers: ByNode::new(),
            snapshots: ByNode::new(),
            drift: None,
        }
    }

    /// Returns the API's objects, if it has served them.
    pub fn api(&self) -> Option<&Api> {
        self.api.as_ref()?.as_ref().ok()
    }

    /// Returns a node's report, if it has sent one.
    pub fn report(&self, node: &str) -> Option<&NodeStatus> {
        self.reports.get(node)?.as_ref().ok()
    }

    /// Returns the nodes that have sent a report.
    pub fn responses(&self) -> impl Iterator<Item = (&str, &NodeStatus)> {
        self.reports.iter().filter_map(|(name, report)| Some((name.as_str(), report.as_ref().ok()?)))
    }
}

/// How the workstation reaches the cluster.
#[derive(Debug, Clone, Default)]
pub struct Route {
    /// Whether the API is behind a forwarded port, through which no node is reachable.
    pub is_forwarded: bool,
    /// Whether `kindling up` has created the cluster.
    pub is_local: bool,
    /// Describes a proxy or a local cluster.
    pub description: Option<String>,
}

/// Why the API has not served the objects without which nothing can be judged.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ApiFailure {
    pub cause: String,
    /// The HTTP status, if an API server has responded.
    pub status: Option<u16>,
    /// The remedy, if it follows from the error alone.
    pub remedy: Option<String>,
}

/// What the Kubernetes API and the probes of its servers have returned. A field is empty if [`Self::gaps`] has its part.
#[derive(Debug, Clone, Default)]
pub struct Api {
    /// The address at which the API responded.
    pub server: String,
    /// The host of the kubeconfig's `server`.
    pub host: String,
    /// The error of the endpoint, if a control plane node was queried instead.
    pub endpoint_error: Option<String>,
    /// The API server's version.
    pub version: String,
    /// The API server's clock, to the second.
    pub server_time: Option<OffsetDateTime>,
    /// Why `/readyz` fails.
    pub readyz_error: Option<String>,
    pub nodes: Vec<Node>,
    /// The Leases of the Nodes, which each kubelet renews.
    pub leases: Vec<Lease>,
    /// The pods in kube-system and in the add-ons' namespaces. From other namespaces: the pending pods, the pods in
    /// [`Self::events`], and the pods on control plane nodes and on a limited number of workers.
    pub pods: Vec<Pod>,
    /// The DaemonSets of all namespaces.
    pub daemon_sets: Vec<Controller>,
    /// The Deployments in kube-system and in the add-ons' namespaces.
    pub deployments: Vec<Controller>,
    /// The kubelets' reports of a pod that gets no sandbox or no volume.
    pub events: Vec<Event>,
    /// The PersistentVolumes, if a pod with a claim has not started.
    pub volumes: Vec<Value>,
    /// The ConfigMap `kubeadm-config`.
    pub kubeadm: Option<ConfigMap>,
    /// The ConfigMap `kindling-setup`.
    pub setup: Record,
    /// The EndpointSlices of the Service of cluster DNS.
    pub dns_slices: Vec<EndpointSlice>,
    /// The result of probing each CoreDNS pod through the API server, by the pod's node.
    pub reached: Vec<Probe>,
    /// Each is `NAMESPACE/NAME`. Empty if the cluster file ignores policies.
    pub network_policies: Vec<String>,
    pub tokens: Vec<Token>,
    /// Empty unless the kubelets have serving certificates.
    pub serving_requests: Vec<ServingRequest>,
    /// The expiry of the certificate of each Ready kubelet whose node has not reported it, if the kubelet has.
    pub kubelets: Vec<(String, Option<OffsetDateTime>)>,
    /// The size of etcd's database in bytes, if no etcd member has reported it.
    pub database: Option<u64>,
    /// The expiry of the kubeconfig's CA.
    pub ca: Option<OffsetDateTime>,
    /// The expiry of the kubeconfig's client certificate.
    pub admin: Option<OffsetDateTime>,
    pub planes: Vec<ApiServerProbe>,
    pub external_etcd: Vec<Probe>,
    /// Present if the cluster has a VIP, and no node has reported that it owns it.
    pub vip: Option<VipProbe>,
    pub gaps: BTreeMap<Part, Gap>,
}

/// A query whose failure leaves the other checks intact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Clock,
    Readiness,
    Leases,
    OtherPods,
    Events,
    Volumes,
    Setup,
    PodNetwork,
    NetworkPolicies,
    Tokens,
    ServingRequests,
    Kubelets,
    Database,
}

/// Why a query has failed.
#[derive(Debug, Clone, PartialEq)]
pub struct Gap {
    pub cause: String,
    /// Whether the kubeconfig's role does not allow the query.
    pub is_forbidden: bool,
}

/// The ID and the expiry of a bootstrap token, never its secret.
#[derive(Debug, Clone, PartialEq)]
pub struct Token {
    pub id: String,
    pub ends: Option<OffsetDateTime>,
}

/// A kubelet's request for a serving certificate.
#[derive(Debug, Clone, PartialEq)]
pub struct ServingRequest {
    pub node: String,
    pub created: OffsetDateTime,
    pub is_issued: bool,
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
