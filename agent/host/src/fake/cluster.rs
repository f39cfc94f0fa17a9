//! What lies outside of the machine: the API, etcd's members, the other control planes' agents.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use serde_json::{Value, json};

use crate::kube::Request;
use model::role::types::KubernetesVersion;

/// The state of another machine's disk, as far as its agent answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Peer {
    /// The disk has never been in a cluster.
    #[default]
    Fresh,
    /// The disk has data of the cluster.
    Member,
    /// Unknown: its port takes connections, but gives no proper answer.
    Mute,
    /// Unknown: the machine is off or out of reach, or no agent runs.
    Silent,
}

#[derive(Debug, Clone, Default)]
pub struct ClusterState {
    /// etcd members as (name, peer URL); a member that was announced and not started has no name.
    pub members: Vec<(String, String)>,
    /// The peer URL of a member that has no vote yet.
    pub learner: Option<String>,
    /// The cluster's version; this machine's, if it is not set.
    pub kubernetes: Option<KubernetesVersion>,
    /// This machine's Node has the label and the taint of a control plane.
    pub is_marked: bool,
    /// The control plane that gave the cluster what it gets once, and the token of the formation.
    pub made_by: Option<String>,
    pub made_with: String,
    /// There is a Node of an earlier machine of this name.
    pub has_old_node: bool,
    /// The address of an API server of another cluster.
    pub foreign: Option<Ipv4Addr>,
    /// A machine whose agent has a certificate of another CA.
    pub untrusted: Option<Ipv4Addr>,
    /// A machine whose agent has a certificate that is not valid at this machine's time.
    pub other_clock: Option<Ipv4Addr>,
    /// How often etcd still refuses to remove a member.
    pub refuses_removal: u32,
    /// The error with which the upgrade's network probe pods fail; `None` if they succeed.
    pub probe_error: Option<String>,
    /// When a Lease was written.
    pub lease_written: Vec<Duration>,
    /// The address of an API server that does not answer, whatever the others do.
    pub away: Option<Ipv4Addr>,
    /// Other nodes that accept connections even if the cluster is down.
    pub powered_on: BTreeSet<IpAddr>,
    /// The cluster does not know the seed's bootstrap token.
    pub token_is_unknown: bool,
    /// How often the API server answers before `kubeadm init` has made the tokens, and `cluster-info` after them.
    pub until_tokens: u32,
    /// The list that load balancers read; `None` until it is made.
    pub control_planes: Option<BTreeMap<String, String>>,
    /// Labels and annotations that were written on this machine's Node.
    pub node_says: BTreeMap<String, Value>,
    /// Whether this node's Node is unschedulable.
    pub is_cordoned: bool,
    /// The workload pods, on any node.
    pub pods: Vec<FakePod>,
    /// The ClusterRoleBindings that were made.
    pub bindings: BTreeSet<String>,
    /// No Node is Ready, as there is no pod network.
    pub lacks_network: bool,
    /// Another fault that the kubelet reports.
    pub other_fault: Option<String>,
    /// Cluster DNS; `None` until it is made or asked for.
    pub dns: Option<FakeDns>,
    /// The data of the upgrade's ConfigMap.
    pub upgrade: Option<BTreeMap<String, String>>,
    /// The data of the note on a restore.
    pub restored: Option<Value>,
    /// Answers to a GET by its path, before all others.
    pub answers: BTreeMap<String, Value>,
    /// The objects that follow from the ledger, by path. With `None`, the API does not store them.
    pub derived: Option<BTreeMap<String, Value>>,
    /// Whether an admission webhook rejects every change to a Node.
    pub rejects_node_changes: bool,
    /// The Leases by their names.
    pub leases: BTreeMap<String, Value>,
    pub(super) version: u64,
}

/// Changes the data of a ConfigMap as this request does.
pub(super) fn patch(data: &mut BTreeMap<String, String>, request: &Request<'_>) {
    for (key, text) in request.body.and_then(|body| body["data"].as_object()).into_iter().flatten() {
        match text.as_str() {
            Some(text) => data.insert(key.clone(), text.to_owned()),
            None => data.remove(key),
        };
    }
}

/// The metadata that every object of the API has at least.
pub(super) fn metadata(name: &str) -> Value {
    json!({ "name": name, "uid": name })
}

impl ClusterState {
    /// Gives this Lease to another machine, which does not renew it.
    pub fn hold_lease(&mut self, name: &str, holder: &str) {
        self.version += 1;
        let version = self.version.to_string();
        let lease = json!({
            "metadata": { "name": name, "namespace": "kube-system", "uid": name, "resourceVersion": version },
            "spec": { "holderIdentity": holder },
        });
        self.leases.insert(name.to_owned(), lease);
    }

    /// Gives the Leases of a silent holder to another machine.
    pub(super) fn pass_leases_on(&mut self, holder: &str) {
        let held = |name: &String| self.lease_holder(name).is_some_and(|holder| !holder.is_empty());
        let names: Vec<String> = self.leases.keys().filter(|name| held(name)).cloned().collect();
        names.iter().for_each(|name| self.hold_lease(name, holder));
    }

    pub fn lease_holder(&self, name: &str) -> Option<&str> {
        self.leases.get(name)?["spec"]["holderIdentity"].as_str()
    }
}

#[derive(Debug, Clone, Default)]
pub struct FakePod {
    /// The Pod as the API returns it.
    pub object: Value,
    /// A PodDisruptionBudget forbids the eviction until this time.
    pub protected_until: Duration,
    /// Whether a controller replaces the deleted pod on the same node, under the same name.
    pub is_replaced: bool,
    pub evicted_at: Option<Duration>,
}

#[derive(Debug, Clone)]
pub struct FakeDns {
    pub corefile: String,
    /// The name of each pod, and its Node.
    pub pods: Vec<(String, String)>,
    /// Why no pod is ready.
    pub trouble: Option<String>,
    pub has_deployment: bool,
    /// The machines of the pods know a DNS server, whatever this one does.
    pub has_upstream: bool,
    /// kubeadm's ConfigMap has `dns.disabled`.
    pub is_disabled: bool,
    /// The scheduler places each pod where the last one was.
    pub sticks: bool,
    /// A PodDisruptionBudget lets none go.
    pub has_budget: bool,
    /// How many pods there were so far.
    pub made: usize,
    /// The time of the last eviction, which counts as the creation time of every pod.
    pub replaced: Option<time::OffsetDateTime>,
    /// The version of the ConfigMap.
    pub version: u64,
    /// Nodes without power, whose pods the API still shows as they were before.
    pub dark: BTreeSet<String>,
    /// The number of answers in which the Service leads to no pod yet.
    pub unled: u32,
}

/// The Corefile as kubeadm writes it.
const COREFILE: &str = ".:53 {
    errors
    kubernetes cluster.local in-addr.arpa ip6.arpa {
       ttl 30
    }
    forward . /etc/resolv.conf {
       max_concurrent 1000
    }
    cache 30
    loop
    reload
}
";

impl FakeDns {
    /// Cluster DNS with both pods on one machine.
    pub fn on(node: &str) -> Self {
        Self {
            corefile: COREFILE.into(),
            pods: ["coredns-1", "coredns-2"].map(|name| (name.to_owned(), node.to_owned())).into(),
            trouble: None,
            has_deployment: true,
            has_upstream: false,
            is_disabled: false,
            sticks: false,
            has_budget: false,
            made: 2,
            replaced: None,
            version: 1,
            dark: BTreeSet::new(),
            unled: 0,
        }
    }

    pub(super) fn config_map(&self) -> String {
        let metadata =
            json!({ "name": "coredns", "uid": "coredns", "resourceVersion": self.version.to_string() });
        json!({ "metadata": metadata, "data": { "Corefile": self.corefile } }).to_string()
    }
}

/// Why a request has no answer.
pub(super) enum Refusal {
    /// The connection is refused.
    Silent,
    Untrusted,
    Clock,
    Status(u16),
}

pub(super) type Answer = Result<String, Refusal>;
