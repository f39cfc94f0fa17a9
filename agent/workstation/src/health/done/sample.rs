//! Holds one observation, with its findings and the lookups that a verdict needs.

use std::collections::{BTreeMap, BTreeSet};

use super::course;
use super::runs::{self, Run};
use crate::client::migration::Stage;
use crate::health::addons;
use crate::health::{Finding, Observation, Reason, evaluate};
use crate::project::cluster_file::Cluster;
use host::api::objects::{Controller, Node, Pod};
use model::node_api::views::FaultKind;
use model::paths::unit;

/// Part of the kubelet's message if no CNI configuration exists (pkg/kubelet/runtime.go).
const NO_NETWORK: &str = "NetworkReady=false";
/// A node runs no pods without these.
pub const ESSENTIAL_UNITS: [&str; 5] =
    [unit::KUBELET, unit::CONTAINERD, unit::CRIO, unit::DOCKER, unit::CRI_DOCKERD];

pub struct Sample<'c> {
    pub cluster: Option<&'c Cluster>,
    pub observation: Observation,
    pub findings: Vec<Finding>,
    pub runs: Vec<Run>,
    /// The nodes that are off, or cannot run pods.
    pub down: BTreeSet<String>,
    /// The machines of an adopted cluster that do not run Kindling yet.
    pub not_migrated: BTreeSet<String>,
    /// Whether the Nodes wait for a pod network that the operator has yet to install.
    pub lacks_pod_network: bool,
    /// The position of each Node in the API's list.
    positions: BTreeMap<String, usize>,
}

impl<'c> Sample<'c> {
    pub fn new(cluster: Option<&'c Cluster>, observation: Observation) -> Self {
        let status = evaluate(cluster, &observation);
        let nodes = observation.api().map_or(&[][..], |it| &it.nodes);
        let down = status.findings.iter().filter(|it| takes_node_down(it, &observation));
        let left = status.migration.iter().flat_map(|it| &it.left).filter(|it| it.state != Stage::Joining);
        let mut sample = Self {
            cluster,
            runs: Vec::new(),
            down: down.filter_map(|it| it.node.clone()).collect(),
            not_migrated: left.map(|it| it.name.clone()).collect(),
            lacks_pod_network: nodes.iter().any(waits_for_network)
                && cluster.is_some_and(|it| !installs_pod_network(it)),
            positions: nodes.iter().enumerate().map(|(index, it)| (it.name().to_owned(), index)).collect(),
            findings: status.findings,
            observation,
        };
        sample.runs = runs::list(&sample.observation, &sample.workloads());
        sample
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.observation.api()?.nodes.get(*self.positions.get(name)?)
    }

    /// The node's own word is newer than the kubelet's.
    pub fn boot_id(&self, name: &str) -> Option<&str> {
        let reported = self.observation.report(name).map(|it| it.boot_id.as_str());
        reported.or_else(|| Some(&self.node(name)?.status.node_info.boot_id)).filter(|it| !it.is_empty())
    }

    /// The nodes that the node API or the Kubernetes API has shown.
    pub fn node_names(&self) -> impl Iterator<Item = &str> {
        self.observation.reports.keys().chain(self.positions.keys()).map(String::as_str)
    }

    pub fn pods(&self) -> &[Pod] {
        self.observation.api().map_or(&[], |it| &it.pods)
    }

    /// The DaemonSets and Deployments that Kindling or kubeadm has installed, each with its kind.
    pub fn workloads(&self) -> Vec<(&str, &Controller)> {
        let Some(api) = self.observation.api() else { return Vec::new() };
        let declared = addons::declared(self.cluster, api);
        declared.into_iter().filter_map(|it| Some((it.workload.kind, it.object?))).collect()
    }

    pub fn updated_pods(&self) -> Option<usize> {
        self.observation
            .api()
            .map(|_| self.workloads().iter().map(|(_, it)| it.status.updated_replicas).sum())
    }

    pub fn is_rolling_out(&self) -> bool {
        self.workloads().iter().any(|(_, it)| it.status.updated_replicas < it.desired())
    }

    /// Whether another sample may show a different state of an unchanged cluster: an agent without facts reports a crash
    /// loop only between two runs, and a single request can fail.
    pub fn is_inconclusive(&self) -> bool {
        let mut reports = self.observation.reports.values();
        matches!(self.observation.api, Some(Err(_)))
            || reports.any(|it| !it.as_ref().is_ok_and(|it| it.facts.is_some()))
    }
}

pub fn waits_for_network(node: &Node) -> bool {
    let message = node.condition("Ready").and_then(|it| it.message.as_deref());
    !node.is_ready() && message.is_some_and(|it| it.contains(NO_NETWORK))
}

/// Only a pod in the host's network can start without a pod network, and thus install one.
fn installs_pod_network(cluster: &Cluster) -> bool {
    let mut manifests = cluster.setup.manifests.iter();
    cluster.images.has_pod_network()
        || manifests.any(|it| it.text().is_some_and(|it| it.contains("hostNetwork")))
}

fn takes_node_down(finding: &Finding, observation: &Observation) -> bool {
    match finding.reason {
        Reason::NodeUnreachable
        | Reason::NodeNotReady
        | Reason::NodeNotRegistered
        | Reason::NodeLeaseStale
        | Reason::NodeStarting
        | Reason::EtcdUnreachable => true,
        Reason::NodeFault | Reason::RestartLoop => {
            ESSENTIAL_UNITS.contains(&finding.subject.as_str())
                || course::fault_kind(finding, observation) == Some(FaultKind::Disk)
        }
        _ => false,
    }
}
