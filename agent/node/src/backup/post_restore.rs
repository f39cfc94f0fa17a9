//! After an etcd restore, makes etcd's data consistent with the nodes again. A restore reverts etcd's data, but does
//! not revert the nodes.
//!
//! This module:
//!
//! - Sets the Kubernetes version recorded in the cluster to the version that the control plane nodes run.
//! - Aborts any upgrade that was in progress when the snapshot was taken.
//! - Derives the objects that follow from the ledger again.
//! - Restarts the API servers and kubelets.
//!
//! The restarts are needed because these components hold state in memory that is newer than the snapshot:
//!
//! - API servers keep stale caches (<https://github.com/kubernetes/kubernetes/issues/118501>).
//! - Kubelets keep running pods that no longer exist in the API
//!   (<https://github.com/kubernetes/kubernetes/issues/131115>). A kubelet also registers its Node only at startup, so
//!   a Node that is missing from the snapshot stays missing until its kubelet restarts.

use super::encryption::{self, KeyPlan};
use super::pod_network;
use super::restored_upgrade::{abort_upgrade, reconcile_version};
use crate::system::api::{api_error, as_kubelet, log_wait, retry_api};
use crate::system::ledger::peers;
use crate::system::reconcile::{Cause, nodes, reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{files, static_pods};
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::read::Reader;
use host::api::restored;
use host::api::setup_record::{self, PENDING};
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{RESTORE_SEEN, unit};
use model::role::{ControlPlaneRole, NodeSpec};

/// The placeholder restore ID that is written to the file [`RESTORE_SEEN`] if the cluster has never been restored from
/// a snapshot.
const NEVER: &str = "never";

/// Updates the cluster's state after an etcd restore:
///
/// 1. Aborts any upgrade that was in progress when the snapshot was taken.
/// 2. Updates the cluster's Kubernetes version to match this node.
/// 3. Reconciles the cluster's objects with the ledger.
/// 4. Records the restore in the cluster, so that the other nodes detect it.
///
/// `id` identifies the restore: it is the etcd cluster ID after the restore. Does nothing if that ID is already
/// recorded in the cluster.
pub fn reconcile_cluster(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    id: &str,
    waiting: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let host = client.host();
    if retry_api(host, || restored::read(client).map_err(api_error))?.as_deref() == Some(id) {
        return encryption::reencrypt(client, spec, waiting);
    }
    retry_api(host, || abort_upgrade(client).map_err(api_error))?;
    reconcile_version(client, spec)?;
    let rewrite = encryption::has_borrowed_keys(host, spec)?;
    // With this entry, the periodic check continues what fails below.
    retry_api(host, || {
        let pending = setup_record::read(client).map_err(api_error)?.remove(PENDING);
        setup_record::set(
            client,
            PENDING,
            Some(if rewrite { setup_record::REWRITE.into() } else { pending.unwrap_or_default() }),
        )
        .map_err(api_error)
    })?;
    // A manifest may need the webhook of a pod that can start only after the restore. That must not keep the members fenced.
    let reconciled = reconcile(client, spec, Cause::Restore, &mut |text| {
        waiting(text);
        Ok(())
    });
    if let Err(error) = reconciled {
        waiting(&format!(
            "warning: cannot update the cluster's objects yet; the control plane nodes retry every minute: {}",
            error.cause
        ));
    }
    encryption::reencrypt(client, spec, waiting)?;
    retry_api(host, || restored::note(client, id).map_err(api_error))
}

/// Records on disk that this node has handled the etcd restore `id`, so that the node does not restart its kubelet or
/// control plane again for the same restore.
pub fn record_restore_handled(host: &dyn Host, id: &str) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(RESTORE_SEEN, id)).map(|_| ())
}

/// An etcd restore that ran on another node. This node still has to restart its kubelet, and possibly its control
/// plane, to discard state from before the restore.
pub struct PendingRestore<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    id: String,
}

impl<'a> PendingRestore<'a> {
    /// Returns the cluster's latest etcd restore if this node has not handled that restore yet. Does not wait or retry.
    ///
    /// Returns `None` if the cluster is unreachable. No restore is marked as handled in that case, so a later check can
    /// still detect the restore.
    pub fn detect(host: &'a dyn Host, spec: &'a NodeSpec) -> Result<Option<Self>, StepError> {
        let Some(id) = last_restore_id(host, spec) else { return Ok(None) };
        match read_text(host, RESTORE_SEEN)? {
            // A node without the file is new, so its components started after any restore.
            None => record_restore_handled(host, &id).map(|()| None),
            Some(seen) => Ok((seen != id && id != NEVER).then_some(Self { host, spec, id })),
        }
    }

    /// Returns the restore `id`, unless this node has already handled it.
    pub fn unless_handled(
        host: &'a dyn Host,
        spec: &'a NodeSpec,
        id: &str,
    ) -> Result<Option<Self>, StepError> {
        Ok((read_text(host, RESTORE_SEEN)?.as_deref() != Some(id)).then(|| Self {
            host,
            spec,
            id: id.to_owned(),
        }))
    }

    /// Restarts the kubelet, which holds state from before the etcd restore. Safe to repeat.
    ///
    /// On a control plane node that uses external etcd, also restarts the control plane components and calls
    /// [`reconcile_cluster`].
    pub fn restart_components(&self) -> Result<(), StepError> {
        let Self { host, spec, id } = self;
        let role = with_external_etcd(spec);
        // `settle` may keep failing for a long time. Writing this value to `RESTORE_SEEN` prevents a control plane
        // restart on every retry.
        let started = format!("{id}, not settled");
        if read_text(*host, RESTORE_SEEN)?.as_ref() != Some(&started) {
            log::info!("the cluster was restored from a snapshot: restarting the kubelet");
            pod_network::schedule_check(*host)?;
            host.run(&systemd::command(Action::Restart, unit::KUBELET))?;
            if role.is_some() {
                if let Err(error) = peers::sync(*host, spec) {
                    log::warn!("{error}");
                }
                KeyPlan::with_all_keys(*host, spec)?.install(*host)?;
                // The kubelet restarts the stopped containers.
                static_pods::stop_control_plane(*host)?;
                record_restore_handled(*host, &started)?;
            }
        }
        if let Some(role) = role {
            reconcile_cluster(&AdminClient::own_first(*host, spec, role)?, spec, id, &mut log_wait)?;
        }
        record_restore_handled(*host, id)
    }
}

/// Restarts the Kindling agent so that it reapplies this Node's labels. The etcd restore reverted the labels to their
/// values in the snapshot.
///
/// The caller must first release the node lock, which keeps two `kindling` commands from changing the node at the same
/// time. The restarted agent needs that lock.
pub fn apply_again(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if spec.kubernetes().is_some() {
        host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
    }
    Ok(())
}

/// Adds the control plane's labels and taints to this node's Node. They are missing if the snapshot lacks the Node.
pub fn mark_control_plane(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    let client = AdminClient::own_first(host, spec, role)?;
    // The kubelet may not have registered the Node yet.
    retry_api(host, || {
        client
            .node(spec.name.as_str())
            .map_err(api_error)
            .and_then(|_| nodes::mark_control_plane(&client, spec))
    })
}

fn with_external_etcd(spec: &NodeSpec) -> Option<&ControlPlaneRole> {
    spec.control_plane().filter(|role| role.etcd.is_some())
}

/// Returns the ID of the cluster's latest etcd restore, or `None` if the cluster is unreachable.
fn last_restore_id(host: &dyn Host, spec: &NodeSpec) -> Option<String> {
    // An external etcd node has no API credentials to record the restore, so read the cluster ID from etcd itself.
    if let Some(role) = with_external_etcd(spec) {
        let etcd = Etcd::of_control_plane(host, role).ok()?;
        // A member without quorum may still belong to the old cluster.
        let mut members = role.etcd.iter().flatten().filter(|(_, at)| etcd.answers(**at).is_ok());
        return members.find_map(|(_, at)| etcd.cluster_id(*at).ok());
    }
    let api = as_kubelet(host, spec).ok()?;
    Some(restored::read(&api).ok()?.unwrap_or_else(|| NEVER.to_owned()))
}
