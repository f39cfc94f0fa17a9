//! Checks the pods in kube-system.

use super::Evaluator;
use crate::health::addons::is_dns;
use crate::health::status::DnsRow;
use crate::health::{Finding, Reason};
use host::api::dns::Dns;
use host::api::paths::KUBE_SYSTEM;

impl Evaluator<'_> {
    /// The control plane and cluster DNS have separate checks, and a node that is not Ready is already a finding.
    pub(super) fn workloads(&mut self, dns: &DnsRow) {
        for pod in self.api.pods.iter().filter(|it| it.namespace() == KUBE_SYSTEM && !it.is_terminating()) {
            if pod.metadata.is_labelled("tier", "control-plane")
                || (dns.state != Dns::Available && is_dns(pod))
                || pod.node().is_some_and(|node| !self.ready(node))
            {
                continue;
            }
            let Some(why) = pod.fault() else { continue };
            let at = pod.node().map(|node| format!(" on {node}")).unwrap_or_default();
            let remedy = format!("run `kubectl -n kube-system describe pod {}`", pod.name());
            let finding = Finding::new(Reason::PodUnhealthy, &format!("pod {}{at}", pod.name()), why, remedy);
            self.add(finding.on(pod.node()).with_subject(pod.workload().1));
        }
    }
}
