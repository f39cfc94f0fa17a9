//! Finds workloads in `[[manifests]]` that would take a port from Kindling on a node where they can run.

use crate::project::cluster_file::cluster::Cluster;
use crate::project::cluster_file::host_ports::{Conflict, reserved};
use crate::project::cluster_file::node;
use crate::project::cluster_file::workload::Workloads;
use host::api::objects::{Metadata, Node, Taint};
use model::role::shared::{node_ports, own_label};
use model::role::types::RoleName;
use model::text::input::Findings;
use model::text::output::short_list;

const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
const REMEDY: &str =
    "use another port, or keep the pods off these nodes with a nodeSelector or without a toleration";

pub fn host_ports(cluster: &Cluster, manifests: &[Workloads], findings: &Findings) {
    let kubelets = cluster.nodes.iter().filter(|it| it.role.runs_kubelet() && !manifests.is_empty());
    let nodes = Vec::from_iter(kubelets.map(as_registered));
    let [of_workers, of_planes] = [false, true].map(|it| reserved(Some(cluster), it));
    for Workloads { key, span, file, workloads } in manifests {
        for workload in workloads {
            let pod = &workload.pod;
            for port in pod.node_ports() {
                let number = if pod.host_network { port.container_port } else { port.host_port };
                let line = workload.lines.iter().find(|it| it.0 == number).map_or(0, |it| it.1);
                let subject = format!("{} at line {line} of {file}", workload.name);
                let candidates = || nodes.iter().filter(|node| pod.may_run_on(node));
                let conflict_on = |node: &Node| {
                    Conflict::of(pod, port, if node.is_control_plane() { &of_planes } else { &of_workers })
                };
                let names = Vec::from_iter(
                    candidates().filter(|it| conflict_on(it).is_some()).map(|it| it.name().to_owned()),
                );
                if let Some(conflict) = candidates().find_map(conflict_on) {
                    let cause = format!("{subject} {conflict} on {}", short_list(&names));
                    if conflict.may_be_harmless() {
                        findings.warning_at(
                            key,
                            span.clone(),
                            cause,
                            "let the pod listen only on the node's address, or use another port",
                        );
                    } else {
                        findings.error_at(key, span.clone(), cause, REMEDY);
                    }
                } else if node_ports(&cluster.arguments).is_some_and(|it| it.contains(&number))
                    && candidates().next().is_some()
                {
                    let cause = format!(
                        "{subject} claims port {number}, which Kubernetes may assign to a NodePort Service"
                    );
                    findings.warning_at(
                        key,
                        span.clone(),
                        cause,
                        "use a port outside the range of NodePort Services",
                    );
                }
            }
        }
    }
}

/// Returns the Node with the labels and taints that the cluster file, the kubelet and kubeadm give it.
fn as_registered(node: &node::Node) -> Node {
    let is_control_plane = node.role == RoleName::ControlPlane;
    let mut metadata = Metadata::new(None, node.name.as_str());
    metadata.labels.clone_from(&node.settings.labels);
    for key in [
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
    ] {
        metadata.labels.extend(own_label(key, Some(&node.name)).map(|value| (key.to_owned(), value)));
    }
    metadata.labels.extend(is_control_plane.then(|| (CONTROL_PLANE.to_owned(), String::new())));
    let mut registered = Node { metadata, spec: Default::default(), status: Default::default() };
    registered.spec.taints = match &node.settings.taints {
        Some(taints) => Vec::from_iter(taints.iter().map(|it| Taint {
            key: it.key.clone(),
            value: Some(it.value.clone()),
            effect: it.effect.clone(),
        })),
        None => Vec::from_iter(is_control_plane.then(|| Taint {
            key: CONTROL_PLANE.into(),
            value: None,
            effect: "NoSchedule".into(),
        })),
    };
    registered
}
