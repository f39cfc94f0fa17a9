//! Upgrades and a restore: a snapshot has the version of its day, and the one that is taken before an upgrade has its plan.

use crate::system::api::retry_api;
use crate::system::facts::Facts;
use crate::system::kubeadm_upgrade::{cluster_version, run};
use host::api::admin_client::AdminClient;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{PATH, abort, member, publish, read, set_assignment};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::role::NodeSpec;
use model::upgrade::Phase;

/// Ends the upgrade that the snapshot has, which would go on by itself, and may be what the operator wants to be rid of.
pub fn abort_upgrade(client: &AdminClient<'_>) -> Result<(), KubeError> {
    let Some(upgrade_state) = read(client)? else { return Ok(()) };
    if upgrade_state.phase != Phase::Done {
        log::info!("the snapshot has an upgrade to {}: it is aborted", upgrade_state.upgrade_spec.plan.image);
        client.send(Method::Patch, PATH, Some(&abort().body()))?;
    }
    for node in client.read::<List<Node>>("/api/v1/nodes")?.items {
        let Some(assignment) = member(&node).assignment else { continue };
        set_assignment(client, node.name(), assignment.has_cordoned().then_some(false), None)?;
    }
    if upgrade_state.machines.is_empty() { Ok(()) } else { publish(client) }
}

/// Brings what kubeadm keeps in the cluster to this control plane's version. Machines that join start the version that stands there,
/// and their image has the containers of no other.
pub fn reconcile_version(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), StepError> {
    let host = client.host();
    let own = spec.kubernetes().expect("only control planes have this client").version;
    let kept = retry_api(host, || cluster_version(client))?;
    if kept == own || !own.reads_data_of(kept) {
        return Ok(());
    }
    log::info!("the snapshot is of {kept}: kube-proxy, CoreDNS and kubeadm's configuration go to {own}");
    let facts = Facts::of_system(spec, host);
    // Between its two turns of an upgrade a control plane is newer than the image that it runs.
    let is_ahead = facts.kubeadm.is_some_and(|kubeadm| kubeadm.minor < own.minor);
    let program: &[&str] = if is_ahead { &["kindling-slot", "run", "kubeadm"] } else { &["kubeadm"] };
    // The version last: by it all this is done again after a power cut.
    for phase in [["addon", "all"], ["upload-config", "kubelet"], ["upload-config", "kubeadm"]] {
        run(host, spec, &facts, own, program, &[["apply", "phase"], phase].concat())?;
    }
    Ok(())
}
