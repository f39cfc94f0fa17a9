//! Turns an observation into the cluster's status, with a remedy for each finding. Nothing here performs input or output.

mod certificates;
mod control_plane;
mod dns;
mod endpoint;
mod gaps;
mod ledgers;
mod network_policies;
mod nodes;
mod pod_network;
mod ports;
mod reports;
mod roles;
mod snapshots;
mod stuck_pods;
mod versions;
mod workloads;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use time::OffsetDateTime;

use super::status::DnsRow;
use super::{Api, ClusterStatus, Finding, Health, Observation, Reason};
use crate::client::migration::Migration;
use crate::project::cluster_file::{self, Cluster};
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::dns::Dns;
use host::api::events::Event;
use host::api::objects::Node;
use model::text::output::short_list;

struct Evaluator<'a> {
    cluster: Option<&'a Cluster>,
    observed: &'a Observation,
    /// Empty if the API has not served its objects.
    api: &'a Api,
    kubeadm: Option<ClusterConfiguration>,
    /// The Nodes, by name.
    live: BTreeMap<&'a str, &'a Node>,
    /// The nodes of the cluster file, by name.
    listed: BTreeMap<&'a str, &'a cluster_file::Node>,
    /// The nodes that should respond through the node API as others do, and do not.
    silent: BTreeSet<&'a str>,
    /// The newest event of each pod, by the pod's UID.
    events: BTreeMap<&'a str, &'a Event>,
    /// The nodes for which the pod network has a finding. `None` stands for all nodes.
    without_pod_network: BTreeSet<Option<String>>,
    findings: Vec<Finding>,
    notes: Vec<String>,
}

/// Judges an observation. Without the API's objects, the status has only findings and notes.
pub fn evaluate(cluster: Option<&Cluster>, observed: &Observation) -> ClusterStatus {
    let no_api = Api::default();
    let api = observed.api().unwrap_or(&no_api);
    let migration = cluster.filter(|it| it.adopted && !observed.reports.is_empty()).map(|cluster| {
        let report = |node: &cluster_file::Node| observed.reports.get(node.name.as_str()).cloned();
        let reports = Vec::from_iter(cluster.nodes.iter().filter_map(|node| Some((node, report(node)?))));
        Migration::of(cluster, &api.nodes, &reports)
    });
    let mut evaluator = Evaluator::new(cluster, observed, api, migration.as_ref());
    let mut status = ClusterStatus {
        version: 1,
        server: api.server.clone(),
        state: Health::Healthy,
        kubernetes: api.version.clone(),
        nodes: Vec::new(),
        control_planes: Vec::new(),
        external_etcd: Vec::new(),
        vip: None,
        dns: DnsRow { state: Dns::Unavailable("unknown".into()), nodes: Vec::new() },
        certificates: Vec::new(),
        findings: Vec::new(),
        drift: observed.drift.clone(),
        migration,
        notes: Vec::new(),
    };
    evaluator.check_all(&mut status);
    let Evaluator { findings, notes, .. } = evaluator;
    let state = if findings.is_empty() { Health::Healthy } else { Health::Unhealthy };
    ClusterStatus { state, findings, notes, ..status }
}

/// Returns the findings of [`evaluate`] that follow from a single node's report.
pub fn evaluate_nodes(cluster: &Cluster, observed: &Observation) -> Vec<Finding> {
    let no_api = Api::default();
    let mut evaluator = Evaluator::new(Some(cluster), observed, &no_api, None);
    evaluator.faults();
    evaluator.findings
}

impl<'a> Evaluator<'a> {
    fn new(
        cluster: Option<&'a Cluster>,
        observed: &'a Observation,
        api: &'a Api,
        migration: Option<&Migration>,
    ) -> Self {
        let mut events = Vec::from_iter(&api.events);
        events.sort_by_key(|it| it.last_timestamp);
        Self {
            cluster,
            observed,
            api,
            kubeadm: api.kubeadm.as_ref().and_then(ClusterConfiguration::of),
            live: api.nodes.iter().map(|it| (it.name(), it)).collect(),
            listed: cluster.iter().flat_map(|it| &it.nodes).map(|it| (it.name.as_str(), it)).collect(),
            silent: Evaluator::silent_nodes(observed, migration),
            events: events.into_iter().map(|it| (it.involved_object.uid.as_str(), it)).collect(),
            without_pod_network: BTreeSet::new(),
            findings: Vec::new(),
            notes: Vec::new(),
        }
    }

    fn check_all(&mut self, status: &mut ClusterStatus) {
        self.api_failure();
        // What a node reports is usually the cause of what the API shows, so it comes first.
        self.faults();
        if self.observed.api().is_some() {
            self.endpoint();
            status.nodes = self.nodes();
            status.control_planes = self.control_planes();
            status.external_etcd = self.external_etcd();
            status.dns = self.dns();
            self.workloads(&status.dns);
            self.upstream_dns(&mut status.dns);
            self.manifests();
            self.stuck_pods();
            self.pod_network();
            self.network_policies();
            self.writes();
            self.roles();
            self.serving_certificates();
            self.versions();
            self.images(&status.nodes);
        }
        self.failed_reports();
        self.database();
        self.snapshots();
        self.newest_snapshot();
        self.ledgers();
        status.certificates = self.certificates();
        self.tokens();
        status.vip = self.vip();
        self.gaps();
        self.ports();
        self.drift();
        self.notes.extend(self.observed.route.description.clone());
    }

    fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    fn find(&mut self, reason: Reason, about: &str, what: impl Into<String>, remedy: impl Into<String>) {
        self.add(Finding::new(reason, about, what, remedy));
    }

    fn find_on(&mut self, reason: Reason, node: &str, what: impl Into<String>, remedy: impl Into<String>) {
        self.add(Finding::of_node(reason, node, what, remedy));
    }

    fn ready(&self, node: &str) -> bool {
        self.live.get(node).is_some_and(|it| it.is_ready())
    }

    /// Whether the API's view of the node's pods is current. If not, the node itself is a finding.
    fn is_up(&self, node: &str) -> bool {
        self.ready(node) && !self.silent.contains(node)
    }

    fn lacks_pod_network(&self, node: &str) -> bool {
        self.without_pod_network.contains(&None) || self.without_pod_network.contains(&Some(node.to_owned()))
    }

    fn is_adopted(&self) -> bool {
        self.cluster.is_some_and(|it| it.adopted)
    }

    fn is_external(&self) -> bool {
        self.kubeadm.as_ref().is_some_and(ClusterConfiguration::has_external_etcd)
    }

    /// The clock with which the times in the API's objects are compared.
    fn api_time(&self) -> OffsetDateTime {
        self.api.server_time.unwrap_or(self.observed.now)
    }

    /// Drift is not a finding: a cluster is healthy while an edit to its file waits to be applied.
    fn drift(&mut self) {
        let Some(diff) = &self.observed.drift else { return };
        if let Some(error) = diff.errors.values().next() {
            let names = short_list(&Vec::from_iter(diff.errors.keys().cloned()));
            self.notes.push(format!("cannot check {names} for drift: {error}"));
        }
    }
}
