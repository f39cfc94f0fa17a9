//! Finds pods that claim a port which Kindling uses on their node.

use std::collections::{BTreeMap, BTreeSet};

use super::Evaluator;
use crate::health::{Finding, Reason};
use crate::project::cluster_file::host_ports::{Conflict, reserved};
use host::api::objects::{Node, PodSpec};
use model::ports::{API_SERVER, Bind, NODE_API};
use model::text::output::short_list;

/// The namespace, the kind and the name.
type Workload<'a> = (&'a str, &'a str, &'a str);

struct Claim<'a> {
    conflict: Conflict,
    nodes: BTreeSet<&'a str>,
}

impl<'a> Evaluator<'a> {
    /// Runs after the other checks, because its findings replace those that only show their effect.
    pub(super) fn ports(&mut self) {
        let mut found = Vec::new();
        for (((namespace, kind, name), port, protocol), Claim { conflict, nodes }) in self.claims() {
            let serves_endpoint = matches!(conflict.reserved.bind, Bind::Only(_)) || port == API_SERVER;
            let takes_endpoint = serves_endpoint && self.api.endpoint_error.is_some();
            let takes_node_api = port == self.cluster.map_or(NODE_API, |it| it.node_api_port());
            self.findings.retain(|it| match (it.reason, it.node.as_deref()) {
                (Reason::EndpointUnreachable, _) => !takes_endpoint,
                // VXLAN's port is the only reserved UDP port.
                (Reason::PodNetworkUnreachable, _) => protocol != "UDP",
                (Reason::NodeUnreachable, Some(node)) => !(takes_node_api && nodes.contains(node)),
                (Reason::NotObserved, Some(node)) => {
                    !(takes_node_api && nodes.contains(node) && it.subject == node)
                }
                _ => true,
            });
            let names = Vec::from_iter(nodes.iter().map(|it| (*it).to_owned()));
            let effect = if takes_endpoint { "; the endpoint is not responding" } else { "" };
            let what = format!("{conflict} on {}{effect}", short_list(&names));
            let server = match self.api.endpoint_error {
                Some(_) => Some(self.api.server.clone()),
                // The pod has not started yet, and will take the endpoint down before the operator can delete it.
                None if serves_endpoint && port != API_SERVER => {
                    let mut planes =
                        self.api.nodes.iter().filter(|it| it.is_control_plane() && it.is_ready());
                    planes.find_map(Node::address).map(|address| format!("{address}:{API_SERVER}"))
                }
                None => None,
            };
            let server = server.map(|address| format!(" --server https://{address}"));
            let mut remedy = format!(
                "give the workload another port, or keep it off these nodes. To stop it now, run `kubectl{} -n {namespace} delete {} {name}`. If it is in [[manifests]], also change it there, and apply the cluster file",
                server.unwrap_or_default(),
                kind.to_lowercase()
            );
            // The kernel keeps redirecting a UDP flow for as long as it has traffic.
            if protocol == "UDP" && !conflict.is_host_network {
                remedy += ". Then reboot these nodes, to reset their connection tracking";
            }
            let about = format!("{kind} {namespace}/{name}");
            let finding = Finding::new(Reason::PortClaimed, &about, what, remedy);
            found.push(
                finding
                    .on(nodes.first().copied().filter(|_| nodes.len() == 1))
                    .with_subject(format!("{about} {port}/{protocol}")),
            );
        }
        self.findings.splice(..0, found);
    }

    /// A DaemonSet's template also covers the workers whose pods were not listed.
    fn claims(&self) -> BTreeMap<(Workload<'a>, u16, &'static str), Claim<'a>> {
        let [of_workers, of_planes] = [false, true].map(|it| reserved(self.cluster, it));
        let mut claims = BTreeMap::new();
        let mut add = |workload: Workload<'a>, pod: &PodSpec, node: &'a Node| {
            let reserved = if node.is_control_plane() { &of_planes } else { &of_workers };
            let conflicts = pod.node_ports().filter_map(|port| Conflict::of(pod, port, reserved));
            for conflict in conflicts.filter(|it| !it.may_be_harmless()) {
                let key = (workload, conflict.reserved.port, conflict.reserved.protocol);
                claims
                    .entry(key)
                    .or_insert(Claim { conflict, nodes: BTreeSet::new() })
                    .nodes
                    .insert(node.name());
            }
        };
        // The static pods are the rightful users of their ports.
        for pod in self.api.pods.iter().filter(|it| !it.is_over() && !it.is_mirror()) {
            let (kind, name) = pod.workload();
            if let Some(node) = pod.node().and_then(|it| self.live.get(it)) {
                add((pod.namespace(), kind, name), &pod.spec, node);
            }
        }
        for set in
            self.api.daemon_sets.iter().filter(|it| it.spec.template.spec.node_ports().next().is_some())
        {
            let (pod, namespace) =
                (&set.spec.template.spec, set.metadata.namespace.as_deref().unwrap_or_default());
            for node in self.api.nodes.iter().filter(|it| !it.is_control_plane() && pod.may_run_on(it)) {
                add((namespace, "DaemonSet", &set.metadata.name), pod, node);
            }
        }
        claims
    }
}
