//! The container runtime's socket, and the Node annotation in which older kubeadm versions keep it.

use crate::role::types::{KubernetesVersion, RuntimeName};

/// kubeadm before 1.34 writes this annotation, and `kubeadm upgrade` fails on such a node without it.
pub const ANNOTATION: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// Returns whether a node of this version needs [`ANNOTATION`]. Later versions keep the socket in a file on the node
/// (kubeadm's feature gate NodeLocalCRISocket).
pub fn needs_annotation(version: KubernetesVersion) -> bool {
    version.minor < 34
}

/// The socket at which kubeadm, the kubelet and crictl find the runtime. It is always specified, because kubeadm
/// refuses to choose among the runtimes in the image.
pub fn socket(runtime: RuntimeName) -> &'static str {
    match runtime {
        RuntimeName::Containerd => "unix:///run/containerd/containerd.sock",
        RuntimeName::Docker => "unix:///run/cri-dockerd.sock",
        RuntimeName::Crio => "unix:///run/crio/crio.sock",
    }
}
