//! Adds kubeadm's CRI socket annotation to Nodes that lack it, because `kubeadm upgrade` fails without the annotation.
//!
//! Kindling release 0.2.0 left the annotation unset on some control plane nodes. A fix in the node agent would come
//! too late, because a node still runs the previous release's agent when `kubeadm upgrade` starts. The `kindling
//! upgrade` command therefore adds the annotation from the workstation, before the upgrade starts.

use host::api::objects::{Node, Patch};
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::{Kube, KubeError};
use model::cri_socket::{ANNOTATION, needs_annotation, of_reported_runtime};
use model::role::types::KubernetesVersion;

pub fn annotate_nodes(kube: &Kube) -> Result<(), KubeError> {
    for node in kube.nodes()? {
        let Some(socket) = missing_socket(&node) else { continue };
        kube.patch_node_metadata(
            node.name(),
            &Patch::annotations([(ANNOTATION.to_owned(), Some(socket.to_owned()))]),
        )?;
    }
    Ok(())
}

fn missing_socket(node: &Node) -> Option<&'static str> {
    let info = &node.status.node_info;
    let is_needed = needs_annotation(KubernetesVersion::of_program(&info.kubelet_version)?);
    of_reported_runtime(&info.container_runtime_version)
        .filter(|_| is_needed && !node.metadata.annotations.contains_key(ANNOTATION))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_nodes_before_1_34_without_the_annotation_get_it() {
        for (kubelet, runtime, annotations, expected) in [
            ("v1.33.4", "containerd://1.7.24", json!({}), Some("unix:///run/containerd/containerd.sock")),
            ("v1.32.3", "docker://26.1.5", json!({}), Some("unix:///run/cri-dockerd.sock")),
            ("v1.33.4", "cri-o://1.33.0", json!({}), Some("unix:///run/crio/crio.sock")),
            ("v1.33.4", "containerd://1.7.24", json!({ ANNOTATION: "unix:///other.sock" }), None),
            ("v1.34.3", "containerd://2.3.4", json!({}), None),
        ] {
            let node = json!({
                "metadata": { "name": "cp2", "uid": "1", "annotations": annotations },
                "status": { "nodeInfo": { "kubeletVersion": kubelet, "containerRuntimeVersion": runtime } },
            });
            assert_eq!(
                missing_socket(&serde_json::from_value(node).expect("a Node")),
                expected,
                "{kubelet} {runtime}"
            );
        }
    }
}
