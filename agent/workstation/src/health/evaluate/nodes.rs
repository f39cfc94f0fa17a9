//! Checks the Nodes.

use super::Evaluator;
use crate::health::status::NodeRow;
use crate::health::{Finding, Reason};
use host::api::objects::{PRESSURES, Taint};
use model::image::{ROOT_ANNOTATION, VERSION_LABEL};

impl Evaluator<'_> {
    pub(super) fn nodes(&mut self) -> Vec<NodeRow> {
        let mut rows = Vec::new();
        for node in &self.api.nodes {
            let message = |kind: &str| node.condition(kind).and_then(|found| found.message.as_deref());
            let taint = |taint: &Taint| {
                let value = taint.value.as_ref().map(|value| format!("={value}")).unwrap_or_default();
                format!("{}{value}:{}", taint.key, taint.effect)
            };
            let row = NodeRow {
                name: node.name().to_owned(),
                roles: node.roles().map(str::to_owned).collect(),
                ready: node.is_ready(),
                version: node.status.node_info.kubelet_version.clone(),
                taints: node.spec.taints.iter().map(taint).collect(),
                pressure: PRESSURES.into_iter().filter(|p| node.is(p)).map(str::to_owned).collect(),
                image: node.metadata.labels.get(VERSION_LABEL).cloned(),
                root_hash: node.metadata.annotations.get(ROOT_ANNOTATION).cloned(),
            };
            if !row.ready {
                let why = message("Ready").unwrap_or("no reason reported");
                self.find_on(
                    Reason::NodeNotReady,
                    &row.name,
                    format!("the Node is not Ready: {why}"),
                    format!(
                        "check that the node is powered on, then run `kindling node status {0}` and `kindling node logs {0} --unit kubelet`. If the node is permanently lost, boot a replacement with a seed from `kindling render --node {0}`, or run `kindling node remove {0} --gone`",
                        row.name
                    ),
                );
            } else {
                for pressure in &row.pressure {
                    let why = message(pressure).unwrap_or_default();
                    let (what, remedy) = (format!("{pressure}: {why}"), pressure_remedy(&row.name, pressure));
                    self.add(
                        Finding::of_node(Reason::NodePressure, &row.name, what, remedy)
                            .with_subject(pressure),
                    );
                }
            }
            if node.spec.unschedulable {
                self.find_on(
                    Reason::NodeCordoned,
                    &row.name,
                    "cordoned: no new pods are scheduled on this node",
                    format!("when maintenance is finished, run `kubectl uncordon {}`", row.name),
                );
            }
            rows.push(row);
        }
        let listed = self.cluster.iter().flat_map(|it| &it.nodes).filter(|it| it.role.runs_kubelet());
        let missing =
            Vec::from_iter(listed.map(|it| it.name.as_str()).filter(|it| !self.live.contains_key(it)));
        for name in missing {
            self.find_on(
                Reason::NodeNotRegistered,
                name,
                "listed in the cluster file, but not registered as a Node",
                format!("run `kindling node status {name}`; if the node does not respond, check the node's console"),
            );
        }
        rows
    }
}

fn pressure_remedy(node: &str, pressure: &str) -> String {
    match pressure {
        "DiskPressure" => {
            format!("give the node a larger disk, then run `kindling reboot {node}` to grow /var")
        }
        "NetworkUnavailable" => format!(
            "check the pod of the pod network on the node: `kubectl get pods -A --field-selector spec.nodeName={node}`"
        ),
        _ => format!(
            "give the node more resources, or move pods to other nodes; `kubectl describe node {node}` lists its pods"
        ),
    }
}
