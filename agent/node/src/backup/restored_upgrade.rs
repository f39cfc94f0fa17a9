//! Upgrades and a restore: a snapshot has the version of its day, and the one that is taken before an upgrade has its plan.

use crate::system::api::answered;
use crate::system::facts::Facts;
use crate::system::kubeadm_upgrade::{cluster_version, run};
use host::api::admin_client::AdminClient;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{PATH, given_up, member, publish, read, set_turn};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::role::NodeSpec;
use model::upgrade::Phase;

/// Ends the upgrade that the snapshot has, which would go on by itself, and may be what the operator wants to be rid of.
pub fn give_up(client: &AdminClient<'_>) -> Result<(), KubeError> {
    let Some(known) = read(client)? else { return Ok(()) };
    if known.phase != Phase::Done {
        log::info!("the snapshot has an upgrade to {}: it is aborted", known.order.plan.image);
        client.send(Method::Patch, PATH, Some(&given_up().body()))?;
    }
    for node in client.read::<List<Node>>("/api/v1/nodes")?.items {
        let Some(turn) = member(&node).turn else { continue };
        set_turn(client, node.name(), turn.has_cordoned().then_some(false), None)?;
    }
    if known.machines.is_empty() { Ok(()) } else { publish(client) }
}

/// Brings what kubeadm keeps in the cluster to this control plane's version. Machines that join start the version that stands there,
/// and their image has the containers of no other.
pub fn catch_up(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), StepError> {
    let host = client.host();
    let own = spec.kubernetes().expect("only control planes have this client").version;
    let kept = answered(host, || cluster_version(client))?;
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
