//! Whether names are resolved in the cluster.

use std::collections::BTreeSet;

use super::Evaluator;
use super::workloads::REINSTALL;
use crate::health::Reason;
use crate::health::addons::is_dns;
use crate::health::status::DnsRow;
use host::api::dns::{self, Dns, Spread, spread};
use host::api::objects::{Deployment, DeploymentSpec, Pod};
use host::api::paths::KUBE_SYSTEM;

impl Evaluator<'_> {
    pub(super) fn dns(&mut self) -> DnsRow {
        let full_name = format!("{KUBE_SYSTEM}/{}", dns::NAME);
        let coredns = self.api.deployments.iter().find(|it| it.metadata.full_name() == full_name);
        let observed = dns::Answers {
            deployment: coredns
                .map(|it| Deployment { spec: DeploymentSpec { replicas: it.desired() as u64 } }),
            kubeadm: self.api.kubeadm.clone(),
            pods: self.api.pods.iter().filter(|pod| is_dns(pod)).cloned().collect(),
            slices: self.api.dns_slices.clone(),
            nodes: self.api.nodes.clone(),
        };
        // The pod status from a node that is down is stale.
        let counts = |pod: &Pod| pod.node().is_some_and(|node| self.ready(node));
        let state = observed.judge(counts);
        if let Dns::Unavailable(why) = &state {
            let remedy = match coredns {
                None => REINSTALL.into(),
                Some(it) if it.desired() == 0 => {
                    "run `kubectl -n kube-system scale deployment/coredns --replicas 2`".into()
                }
                Some(it) if it.metadata.generation > 1 => format!(
                    "if the Deployment was edited, run `kubectl -n kube-system rollout undo deployment/coredns`. Otherwise, {}",
                    dns::REMEDY
                ),
                Some(_) => dns::REMEDY.to_owned(),
            };
            self.find(Reason::DnsUnavailable, "cluster DNS", format!("not available: {why}"), remedy);
        }
        let nodes: BTreeSet<&str> = observed.pods().filter_map(Pod::node).collect();
        if let Spread::Together { node, .. } = spread(&observed, &self.api.nodes) {
            self.notes.push(format!(
                "all CoreDNS pods run on {node}: if that node fails, cluster DNS is down for several minutes; run `kubectl -n kube-system rollout restart deployment coredns` to reschedule the pods"
            ));
        }
        DnsRow { state, nodes: nodes.into_iter().map(str::to_owned).collect() }
    }

    /// CoreDNS forwards other names to the DNS servers of its node.
    pub(super) fn upstream_dns(&self, row: &mut DnsRow) {
        let dead = self.findings.iter().filter(|it| it.reason == Reason::DnsServerUnreachable);
        let dead = BTreeSet::from_iter(dead.filter_map(|it| it.node.as_ref()));
        let has_no_server = |node: &&String| {
            let facts = self.observed.report(node).and_then(|it| it.facts.as_ref());
            dead.contains(node) && facts.is_none_or(|it| it.dns_servers.iter().all(|it| !it.responds))
        };
        let nodes = Vec::from_iter(row.nodes.iter().filter(has_no_server).cloned());
        if row.state == Dns::Available && !nodes.is_empty() {
            row.state = Dns::Unavailable(format!(
                "external names fail, because no DNS server responds to {}",
                nodes.join(", ")
            ));
        }
    }
}
