//! Renders the kubeadm configuration for `kubeadm upgrade apply` and `kubeadm upgrade node`.

use super::kubeadm::{Environment, document, patches, timeouts};
use super::yaml::{Map, documents};
use crate::role::Kubernetes;
use crate::role::types::KubernetesVersion;

/// Renders the kubeadm `UpgradeConfiguration` that upgrades this node to Kubernetes version `to`. The result contains
/// no secrets.
pub fn kubeadm_upgrade(
    kubernetes: &Kubernetes,
    env: &Environment,
    to: KubernetesVersion,
    skip_phases: &[&str],
) -> String {
    // These checks fail on a Corefile that kubeadm cannot migrate. If they are ignored, kubeadm keeps that Corefile.
    let mut ignored = vec!["CoreDNSUnsupportedPlugins", "CoreDNSMigration"];
    if env.container {
        // A system container shares its host's kernel configuration and swap.
        ignored.extend(["SystemVerification", "Swap"]);
    }
    let both = || {
        Map::new()
            .with("ignorePreflightErrors", ignored.clone())
            .with_some("skipPhases", (!skip_phases.is_empty()).then(|| skip_phases.to_vec()))
            .with("imagePullPolicy", "IfNotPresent")
            .with_some("patches", patches(kubernetes, env))
    };
    // How long kubeadm waits for each restarted component. Its default is five minutes, which a large etcd can exceed.
    let manifest_secs = (env.deadlines.kubeadm / 2).max(300);
    documents([document("UpgradeConfiguration")
        .with("apply", both().with("kubernetesVersion", to.to_string()))
        .with("node", both())
        // Keep the timeouts unchanged. They set the startup probes in the static pod manifests, and kubeadm restarts
        // every component whose manifest changes.
        .with("timeouts", timeouts(env).with("upgradeManifests", format!("{manifest_secs}s")))])
}
