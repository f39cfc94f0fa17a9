//! Renders the kubeadm configuration for `kubeadm upgrade apply` and `kubeadm upgrade node`.

use super::kubeadm::{Environment, document, patches, timeouts};
use super::yaml::{Map, documents};
use crate::role::Kubernetes;
use crate::role::types::KubernetesVersion;

/// Renders the kubeadm `UpgradeConfiguration` that upgrades this node to Kubernetes version `to`. The result contains
/// no secrets.
pub fn kubeadm_upgrade(kubernetes: &Kubernetes, env: &Environment, to: KubernetesVersion) -> String {
    // A system container shares its host's kernel configuration and swap, so ignore these preflight checks, as the join
    // does.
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
        // Keep the timeouts unchanged. They set the startup probes in the static pod manifests, and kubeadm restarts
        // every component whose manifest changes.
        .with("timeouts", timeouts(env))])
}
