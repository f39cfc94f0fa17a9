//! Queries the nodes and the Kubernetes API concurrently. Each query has a timeout, and a failure is part of the result.

mod api;
mod concurrent;
mod kubelets;
mod pods;
mod probes;
mod queries;
pub(super) mod tls;
mod vip;

use serde::de::DeserializeOwned;
use time::OffsetDateTime;

use super::observation::ByNode;
use super::{Observation, Route};
use crate::client::connector;
use crate::client::diff::{Comparer, Diff};
use crate::client::node_api::results::PerNode;
use crate::client::node_api::{Fleet, reports};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::role_file_without_secrets;
use concurrent::both;
use host::api::kubeconfig::Kubeconfig;
use host::api::objects;
use model::node_api::call::View;
use model::node_api::views::NodeStatus;
use model::role::types::{Certificate, RoleName};
use queries::Queries;

/// Observes one cluster, with whatever access the workstation has.
#[derive(Clone)]
pub struct Observer<'a> {
    config: Option<Kubeconfig>,
    cluster: Option<&'a Cluster>,
    fleet: Option<&'a Fleet>,
    has_drift: bool,
    has_all_pods: bool,
}

impl<'a> Observer<'a> {
    /// Without `cluster`, the fleet's cluster file applies.
    pub fn new(config: Option<Kubeconfig>, cluster: Option<&'a Cluster>, fleet: Option<&'a Fleet>) -> Self {
        let cluster = cluster.or(fleet.map(|it| &it.cluster));
        Self { config, cluster, fleet, has_drift: false, has_all_pods: false }
    }

    /// Also compares the nodes with the cluster file. That never yields a finding.
    pub fn with_drift(self) -> Self {
        Self { has_drift: true, ..self }
    }

    /// Lists the pods of all namespaces, which takes long in a large cluster.
    pub fn with_all_pods(self) -> Self {
        Self { has_all_pods: true, ..self }
    }

    pub fn cluster(&self) -> Option<&'a Cluster> {
        self.cluster
    }

    pub fn fleet(&self) -> Option<&'a Fleet> {
        self.fleet
    }

    pub fn observe(&self) -> Observation {
        self.observe_only(|_| true)
    }

    /// Queries the node API of only the selected nodes. The others have no report, which is no finding.
    pub fn observe_only(&self, is_selected: impl Fn(&Node) -> bool) -> Observation {
        let nodes = self.fleet.iter().flat_map(|it| &it.cluster.nodes).filter(|it| is_selected(it));
        let nodes = Vec::from_iter(nodes);
        let is_forwarded = self.config.as_ref().is_some_and(|it| connector::is_forwarded_port(&it.server()));
        let (reports, api) = both(
            || self.reports(&nodes),
            || {
                let queries = Queries::connect(self.config.as_ref()?, self.cluster, is_forwarded);
                Some(queries.and_then(|it| Ok((it.objects(self.has_all_pods)?, it))))
            },
        );
        let live = api.as_ref().and_then(|it| it.as_ref().ok()).filter(|_| self.has_drift);
        let live = live.map(|(api, _)| api.nodes.clone());
        let etcd_role = self.cluster.map_or(RoleName::ControlPlane, Cluster::etcd_role);
        let ((ledgers, snapshots), (drift, api)) = both(
            || {
                both(
                    || self.view(RoleName::ControlPlane, View::Ledger, &reports),
                    || self.view(etcd_role, View::Snapshots, &reports),
                )
            },
            || {
                both(
                    || self.drift(&live?, &reports),
                    || api.map(|it| it.map(|(api, queries)| queries.complete(api, &reports))),
                )
            },
        );
        Observation {
            now: OffsetDateTime::now_utc(),
            route: route(is_forwarded),
            api,
            reports,
            ledgers,
            snapshots,
            drift,
        }
    }

    /// Queries only the reports of these nodes.
    pub fn observe_reports(&self, nodes: &[&Node]) -> Observation {
        let reports = self.reports(nodes);
        Observation { reports, route: route(false), ..Observation::empty(OffsetDateTime::now_utc()) }
    }

    fn reports(&self, nodes: &[&Node]) -> ByNode<NodeStatus> {
        self.fleet.map(|fleet| by_name(reports::collect(fleet, nodes))).unwrap_or_default()
    }

    /// Reads a view from the nodes of one role that have joined.
    fn view<T: DeserializeOwned + Send + Sync>(
        &self,
        role: RoleName,
        view: View,
        reports: &ByNode<NodeStatus>,
    ) -> ByNode<T> {
        let Some(fleet) = self.fleet else { return ByNode::new() };
        let has_joined = |node: &&Node| matches!(reports.get(node.name.as_str()), Some(Ok(it)) if it.joined);
        let nodes = Vec::from_iter(fleet.cluster.with_role(role).filter(has_joined));
        by_name(fleet.each(&nodes, |node| fleet.get(node, view)))
    }

    /// Compares the nodes that have sent a report. Passwords are not compared, so no secrets file is needed.
    fn drift(&self, live: &[objects::Node], reports: &ByNode<NodeStatus>) -> Option<Diff> {
        // The last step of a migration corrects all drift.
        let fleet = self.fleet.filter(|it| !it.cluster.adopted)?;
        let ca = Certificate::first_in(&self.config.as_ref()?.ca)?;
        let role_file = |node: &Node| role_file_without_secrets(&fleet.cluster, &ca, node);
        let has_report = |node: &&Node| matches!(reports.get(node.name.as_str()), Some(Ok(_)));
        let nodes = Vec::from_iter(fleet.cluster.nodes.iter().filter(has_report));
        Some(Comparer::new(fleet, &role_file, live).compare(&nodes, true))
    }
}

fn route(is_forwarded: bool) -> Route {
    Route { is_forwarded, is_local: connector::local_state().is_some(), description: connector::describe() }
}

fn by_name<T>(results: Vec<PerNode<'_, T>>) -> ByNode<T> {
    results.into_iter().map(|(node, result)| (node.name.to_string(), result)).collect()
}
