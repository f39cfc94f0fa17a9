//! Whether names are resolved in the cluster.

use std::collections::BTreeSet;

use super::DnsRow;
use super::evaluate::{Evaluator, is_dns};
use super::finding::Reason;
use host::api::dns::{self, Dns, Spread, spread};
use host::api::objects::Pod;

impl Evaluator<'_> {
    pub(super) fn dns(&mut self) -> DnsRow {
        let observed = dns::Answers {
            deployment: self.observed.coredns.clone(),
            kubeadm: self.observed.kubeadm.clone(),
            pods: self.observed.pods.iter().filter(|pod| is_dns(pod)).cloned().collect(),
            slices: self.observed.dns_slices.clone(),
            nodes: self.observed.nodes.clone(),
        };
        // The pod status from a node that is down is stale.
        let counts = |pod: &Pod| pod.node().is_some_and(|node| self.ready(node));
        let state = observed.judge(counts);
        if let Dns::Unavailable(why) = &state {
            self.find(Reason::DnsUnavailable, "cluster DNS", format!("not available: {why}"), dns::REMEDY);
        }
        let nodes: BTreeSet<&str> = observed.pods().filter_map(Pod::node).collect();
        if let Spread::Together { node, .. } = spread(&observed, &self.observed.nodes) {
            self.notes.push(format!(
                "all CoreDNS pods run on {node}: if that node fails, cluster DNS is down for several minutes; run `kubectl -n kube-system rollout restart deployment coredns` to reschedule the pods"
            ));
        }
        DnsRow { state, nodes: nodes.into_iter().map(str::to_owned).collect() }
    }
}
