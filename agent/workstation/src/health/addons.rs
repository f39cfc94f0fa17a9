//! Lists the workloads that Kindling and kubeadm install.

use host::api::objects::Pod;
use host::api::paths::KUBE_SYSTEM;

/// The namespaces of the control plane and of all add-ons.
pub const NAMESPACES: [&str; 4] = [KUBE_SYSTEM, "kube-flannel", "local-path-storage", "metallb-system"];

pub fn is_dns(pod: &Pod) -> bool {
    pod.namespace() == KUBE_SYSTEM && pod.metadata.is_labelled("k8s-app", "kube-dns")
}
