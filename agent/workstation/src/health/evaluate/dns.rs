//! Whether names are resolved in the cluster.

use std::collections::BTreeSet;

use super::Evaluator;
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
            self.find(Reason::DnsUnavailable, "cluster DNS", format!("not available: {why}"), dns::REMEDY);
        }
        let nodes: BTreeSet<&str> = observed.pods().filter_map(Pod::node).collect();
        if let Spread::Together { node, .. } = spread(&observed, &self.api.nodes) {
            self.notes.push(format!(
                "all CoreDNS pods run on {node}: if that node fails, cluster DNS is down for several minutes; run `kubectl -n kube-system rollout restart deployment coredns` to reschedule the pods"
            ));
        }
        DnsRow { state, nodes: nodes.into_iter().map(str::to_owned).collect() }
    }
}
