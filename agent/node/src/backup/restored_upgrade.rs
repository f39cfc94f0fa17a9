//! Updates the cluster's upgrade state and Kubernetes version after an etcd restore, so that both match what the nodes
//! actually run.
//!
//! A restore brings back the Kubernetes version that was recorded when the snapshot was taken, but the nodes may have
//! been upgraded since. The snapshot that is taken before an upgrade also contains the upgrade plan, so restoring that
//! snapshot would start the upgrade again.

use crate::system::api::retry_api;
use crate::system::facts::Facts;
use crate::system::kubeadm_upgrade::{Upgrade, cluster_version};
use host::api::admin_client::AdminClient;
use host::api::read::Reader;
use host::api::upgrade::{abort, node_status, publish, read, set_assignment, update};
use host::error::StepError;
use host::kube::KubeError;
use model::role::NodeSpec;
use model::upgrade::Phase;

/// Aborts the upgrade that was in progress when the restored snapshot was taken. Also removes the upgrade's task
/// assignments and uncordons the nodes that the upgrade cordoned.
///
/// The upgrade would otherwise resume automatically, although the operator may have restored the snapshot to undo that
/// upgrade.
pub fn abort_upgrade(client: &AdminClient<'_>) -> Result<(), KubeError> {
    let Some(upgrade_state) = read(client)? else { return Ok(()) };
    if upgrade_state.phase != Phase::Done {
        log::info!(
            "aborting the {}, which was in progress when the restored snapshot was taken",
            upgrade_state.upgrade_spec.plan.title()
        );
        update(client, &abort())?;
    }
    for node in client.nodes()? {
        let Some(assignment) = node_status(&node).assignment else { continue };
        set_assignment(client, node.name(), assignment.has_cordoned().then_some(false), None)?;
    }
    if upgrade_state.machines.is_empty() { Ok(()) } else { publish(client) }
}

/// Upgrades kube-proxy, CoreDNS and the kubeadm and kubelet ConfigMaps to this control plane node's Kubernetes version.
///
/// A joining node uses the Kubernetes version in the kubeadm-config ConfigMap. That version must match the node image,
/// because a node image includes the container images of only one Kubernetes version.
pub fn reconcile_version(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), StepError> {
    let host = client.host();
    let own = spec.kubernetes().expect("a control plane node should have Kubernetes settings").version;
    let recorded = retry_api(host, || cluster_version(client))?;
    if recorded == own || !own.reads_data_of(recorded) {
        return Ok(());
    }
    log::info!(
        "the snapshot was taken with Kubernetes {recorded}: updating kube-proxy, CoreDNS and the kubeadm configuration to Kubernetes {own}"
    );
    let facts = Facts::of_system(spec, host);
    let upgrade = Upgrade { host, spec, facts: &facts, to: own, program: &["kubeadm"] };
    upgrade.update_addons(client, &format!("restore from {recorded}"))?;
    // Upload the kubeadm configuration last. It holds the version, so all phases run again after a power loss.
    for config in ["kubelet", "kubeadm"] {
        upgrade.run(&["apply", "phase", "upload-config", config], &[])?;
    }
    Ok(())
}
