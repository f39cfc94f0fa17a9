//! Reads the expiry of a kubelet's client certificate from its metrics, if its node has not reported it.

use std::time::Duration;

use time::OffsetDateTime;

use super::concurrent::each;
use super::queries::Queries;
use crate::health::Part;
use crate::health::observation::ByNode;
use host::api::objects::Node;
use host::api::paths;
use model::node_api::views::NodeStatus;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The seconds that a kubelet's client certificate lives on, among its metrics (kubernetes/pkg/kubelet/certificate/kubelet.go).
const TTL_METRIC: &str = "kubelet_certificate_manager_client_ttl_seconds ";

impl Queries<'_> {
    pub(super) fn kubelet_expiries(
        &self,
        nodes: &[Node],
        reports: &ByNode<NodeStatus>,
    ) -> Vec<(String, Option<OffsetDateTime>)> {
        let is_reported = |node: &Node| match reports.get(node.name()) {
            Some(Ok(status)) => {
                status.facts.as_ref().is_some_and(|it| it.kubelet_certificate_expiry.is_some())
            }
            // While other nodes respond, this node is a finding, and its kubelet would only time out.
            Some(Err(_)) => reports.values().any(Result::is_ok),
            // The observation is limited to other nodes.
            None => !reports.is_empty() && node.metadata.labels.contains_key(model::image::VERSION_LABEL),
        };
        let query = |node: &&Node| {
            let metrics = match self.kube.within(TIMEOUT).get(&paths::kubelet_metrics(node.name())) {
                Err(error) if error.status() == Some(403) => return self.or_gap(Part::Kubelets, Err(error)),
                metrics => metrics.ok(),
            };
            let left = metrics.as_deref().and_then(seconds_left);
            Some((node.name().to_owned(), left.and_then(|left| OffsetDateTime::now_utc().checked_add(left))))
        };
        let nodes = Vec::from_iter(nodes.iter().filter(|node| node.is_ready() && !is_reported(node)));
        each(&nodes, query).into_iter().flatten().collect()
    }
}

/// A kubelet without a certificate gives an endless time.
fn seconds_left(metrics: &str) -> Option<time::Duration> {
    let left = metrics.lines().find_map(|line| line.strip_prefix(TTL_METRIC))?.trim().parse::<f64>().ok()?;
    time::Duration::checked_seconds_f64(left)
}
