//! Whether names are resolved in the cluster.

use std::collections::BTreeSet;

use super::DnsRow;
use super::finding::Reason;
use super::judge::{Judge, is_dns};
use host::api::dns::{self, Dns, Spread, spread};
use host::api::objects::Pod;

impl Judge<'_> {
    pub(super) fn dns(&mut self) -> DnsRow {
        let answers = dns::Answers {
            deployment: self.answers.coredns.clone(),
            kubeadm: self.answers.kubeadm.clone(),
            pods: self.answers.pods.iter().filter(|pod| is_dns(pod)).cloned().collect(),
            slices: self.answers.dns_slices.clone(),
            nodes: self.answers.nodes.clone(),
        };
        // The pod status from a node that is down is stale.
        let counts = |pod: &Pod| pod.node().is_some_and(|node| self.ready(node));
        let state = answers.judge(counts);
        if let Dns::Unavailable(why) = &state {
            self.find(Reason::DnsUnavailable, "cluster DNS", format!("not available: {why}"), dns::REMEDY);
        }
        let nodes: BTreeSet<&str> = answers.pods().filter_map(Pod::node).collect();
        if let Spread::Together { node, .. } = spread(&answers, &self.answers.nodes) {
            self.notes.push(format!(
                "all CoreDNS pods run on {node}: if that node fails, cluster DNS is down for several minutes; run `kubectl -n kube-system rollout restart deployment coredns` to reschedule the pods"
            ));
        }
        DnsRow { state, nodes: nodes.into_iter().map(str::to_owned).collect() }
    }
}
