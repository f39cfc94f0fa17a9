//! Checks the Nodes.

use super::Evaluator;
use crate::health::status::NodeRow;
use crate::health::{Finding, Reason};
use host::api::objects::{PRESSURES, Taint};
use model::image::{ROOT_ANNOTATION, VERSION_LABEL};

/// Above the kubelet's default eviction thresholds, of which the highest is 15%.
const RECOVERED_FREE_PERCENT: u64 = 20;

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
                let remedy = self.not_ready_remedy(&row.name);
                self.find_on(
                    Reason::NodeNotReady,
                    &row.name,
                    format!("the Node is not Ready: {why}"),
                    remedy,
                );
            } else {
                for pressure in &row.pressure {
                    let why = message(pressure).unwrap_or_default();
                    let (what, remedy) =
                        (format!("{pressure}: {why}"), self.pressure_remedy(&row.name, pressure));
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

    fn not_ready_remedy(&self, node: &str) -> String {
        match self.observed.report(node).map(|it| it.faults.first()) {
            Some(Some(fault)) => fault.remedy.clone(),
            Some(None) => format!(
                "the node is running and reports no fault: check its route to the endpoint with `kindling node network {node}`, and read `kindling node logs {node} --unit kubelet`"
            ),
            None => format!(
                "check that the node is powered on, then run `kindling node status {node}` and `kindling node logs {node} --unit kubelet`. If the node is permanently lost, boot a replacement with a seed from `kindling render --node {node}`, or run `kindling node remove {node} --gone`"
            ),
        }
    }

    fn pressure_remedy(&self, node: &str, pressure: &str) -> String {
        let pods = format!("kubectl get pods -A --field-selector spec.nodeName={node}");
        match (pressure, self.free_percent_of_var(node)) {
            ("DiskPressure", Some(free @ RECOVERED_FREE_PERCENT..)) => format!(
                "{free}% of /var is free again, and the kubelet clears the condition within five minutes. Limit the ephemeral storage of the pods that it has evicted: `{pods},status.phase=Failed` lists them"
            ),
            ("DiskPressure", _) => format!(
                "run `kindling node disk {node} --usage` to see what fills /var, and delete that. If the node needs the space, enlarge its disk, and run `kindling reboot {node}` to grow /var"
            ),
            ("NetworkUnavailable", _) => format!("check the pod network's pod on the node with `{pods}`"),
            _ => format!(
                "give the node more resources, or move pods to other nodes; `kubectl describe node {node}` lists its pods"
            ),
        }
    }

    /// Returns the share of free bytes or of free inodes, whichever is lower.
    fn free_percent_of_var(&self, node: &str) -> Option<u64> {
        let facts = self.observed.report(node)?.facts.as_ref()?;
        let space = facts.file_systems.iter().find(|it| it.mount == "/var")?.space?;
        let percent = |free: u64, all: u64| free.saturating_mul(100).checked_div(all);
        Some(
            percent(space.free_bytes, space.bytes)?
                .min(percent(space.free_inodes, space.inodes).unwrap_or(100)),
        )
    }
}
