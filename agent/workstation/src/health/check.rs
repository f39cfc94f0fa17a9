//! Runs all checks of a cluster.

use super::evaluate::evaluate;
use super::{ClusterStatus, collect, consistency, drift, ledgers, node_reports};
use crate::client::migration::Migration;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, reports};
use crate::client::{connector, kubernetes};
use crate::project::cluster_file::Cluster;
use host::api::kubeconfig::Kubeconfig;
use host::kube::KubeError;

/// Also returns the nodes' reports, which are available while the Kubernetes API is down.
pub fn check<'f>(
    config: &Kubeconfig,
    cluster: Option<&Cluster>,
    fleet: Option<&'f Fleet>,
) -> (Result<ClusterStatus, KubeError>, Vec<reports::Health<'f>>) {
    let (observed, reports) = std::thread::scope(|scope| {
        let reports =
            scope.spawn(|| fleet.map(|fleet| reports::collect(fleet, &fleet.all())).unwrap_or_default());
        (collect::observe(config, cluster), reports.join().expect("querying the nodes does not panic"))
    });
    let status = observed.map(|observed| {
        let mut status = evaluate(&observed);
        if let Some(cluster) = cluster {
            status.findings.extend(consistency::roles(cluster, &observed.nodes));
            if cluster.host.kubelet_certificates
                && let Ok((kube, ..)) = kubernetes::reach(config, Some(cluster))
            {
                status.findings.extend(consistency::serving_certificates(&kube, &observed.nodes));
            }
        }
        status.findings.extend(fleet.and_then(|fleet| consistency::newest_snapshot(fleet, &reports)));
        status.findings.extend(fleet.into_iter().flat_map(|fleet| ledgers::findings(fleet, &reports)));
        let without_queue =
            successes(&reports).filter(|(node, it)| node.role.runs_kubelet() && it.lacks_nft_queue);
        let without_queue = Vec::from_iter(without_queue.map(|(node, _)| node.name.to_string()));
        status.findings.extend(observed.network_policies.finding(&without_queue));
        let adopted = fleet.filter(|it| it.cluster.adopted);
        status.migration = adopted.map(|fleet| Migration::of(&fleet.cluster, &observed.nodes, &reports));
        node_reports::add(&mut status, &reports);
        // The last step of a migration corrects all drift.
        let fleet = fleet.filter(|it| !it.cluster.adopted);
        if let Some((fleet, ca)) = fleet.zip(model::role::types::Certificate::first_in(&config.ca)) {
            drift::add(&mut status, fleet, &ca, &observed.nodes, &reports);
        }
        status.notes.extend(connector::describe());
        status
    });
    (status, reports)
}
