//! kubeadm's configuration for `kubeadm upgrade apply` and `kubeadm upgrade node`.

use super::kubeadm::{Environment, document, patches, timeouts};
use super::yaml::{Map, documents};
use crate::role::Kubernetes;
use crate::role::types::KubernetesVersion;

/// The configuration by which kubeadm brings this node to a version. It has no secret.
pub fn kubeadm_upgrade(kubernetes: &Kubernetes, env: &Environment, to: KubernetesVersion) -> String {
    // As at its join: the kernel's configuration and the swap of a system container are its host's.
    let ignored = env.container.then(|| vec!["SystemVerification", "Swap"]);
    let both = || {
        Map::new()
            .with_some("ignorePreflightErrors", ignored.clone())
            .with("imagePullPolicy", "IfNotPresent")
            .with_some("patches", patches(kubernetes, env))
    };
    documents([document("UpgradeConfiguration")
        .with("apply", both().with("kubernetesVersion", to.to_string()))
        .with("node", both())
        // kubeadm starts again whatever differs from what it would write, and the time of the startup probes is in the manifests.
        .with("timeouts", timeouts(env))])
}
