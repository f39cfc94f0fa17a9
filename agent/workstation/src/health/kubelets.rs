//! Checks the expiry of the kubelets' client certificates. Each kubelet renews its own. If that fails, the Node stays
//! Ready until the last day, and nothing else reports it.

use std::thread::scope;
use std::time::Duration;

use time::OffsetDateTime;

use super::evaluate::{EXPIRY_WARNING_DAYS, Evaluator};
use super::{CertificateRow, KubeletExpiry};
use host::api::objects::Node;
use host::api::paths;
use host::kube::Kube;

const TIMEOUT: Duration = Duration::from_secs(5);
/// How many kubelets are queried concurrently.
const MAX_PARALLEL_REQUESTS: usize = 16;
/// The seconds that a kubelet's client certificate lives on, among its metrics (kubernetes/pkg/kubelet/certificate/kubelet.go).
const TTL_METRIC: &str = "kubelet_certificate_manager_client_ttl_seconds ";

/// Queries the kubelet of each Ready Node through the API server.
pub(super) fn ends(kube: &Kube, nodes: &[Node]) -> Vec<KubeletExpiry> {
    let ask = |node: &Node| {
        let path = paths::kubelet_metrics(node.name());
        let left = kube.within(TIMEOUT).get(&path).ok().and_then(|metrics| seconds_left(&metrics));
        (node.name().to_owned(), left.and_then(|left| OffsetDateTime::now_utc().checked_add(left)))
    };
    let ready: Vec<&Node> = nodes.iter().filter(|node| node.is_ready()).collect();
    let all_at_once = |nodes: &[&Node]| -> Vec<KubeletExpiry> {
        scope(|scope| {
            let threads: Vec<_> = nodes.iter().map(|node| scope.spawn(|| ask(node))).collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    };
    ready.chunks(MAX_PARALLEL_REQUESTS).flat_map(all_at_once).collect()
}

/// A kubelet without a certificate gives an endless time.
fn seconds_left(metrics: &str) -> Option<time::Duration> {
    let left = metrics.lines().find_map(|line| line.strip_prefix(TTL_METRIC))?.trim().parse::<f64>().ok()?;
    time::Duration::checked_seconds_f64(left)
}

impl Evaluator<'_> {
    /// The certificate that expires first, and each that expires soon.
    pub(super) fn kubelets(&mut self) -> Vec<CertificateRow> {
        let kubelets = &self.observed.kubelets;
        let mut known: Vec<_> = kubelets.iter().filter_map(|(node, ends)| Some((node, (*ends)?))).collect();
        known.sort_by_key(|(_, ends)| *ends);
        if known.len() < kubelets.len() {
            let unknown = kubelets.iter().filter(|(_, ends)| ends.is_none()).map(|(node, _)| node.as_str());
            self.notes.push(format!(
                "the certificate expiry dates of these kubelets are unknown because they returned no metrics: {}",
                unknown.collect::<Vec<_>>().join(", ")
            ));
        }
        let now = self.observed.now;
        let reported = known
            .iter()
            .enumerate()
            .filter(|(n, (_, ends))| *n == 0 || (*ends - now).whole_days() < EXPIRY_WARNING_DAYS);
        let row = |(_, (node, ends)): (usize, &(&String, OffsetDateTime))| {
            self.certificate(
                &format!("kubelet of {node}"),
                *ends,
                &format!("run `kubectl get csr` and `kindling node logs {node} --unit kubelet` to see why the kubelet has not rotated its certificate through kube-controller-manager"),
            )
        };
        reported.map(row).collect()
    }
}
