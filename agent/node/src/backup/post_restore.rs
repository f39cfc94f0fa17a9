//! What follows a restore: etcd's data went back in time, and the machines did not.
//!
//! The cluster gets the version that its control planes run, and forgets an upgrade that the snapshot has. Whatever kept the later
//! state in memory starts anew: API servers (<https://github.com/kubernetes/kubernetes/issues/118501>) and kubelets, which keep
//! pods that nobody knows (<https://github.com/kubernetes/kubernetes/issues/131115>) and register their Node only when they start.

use super::restored_upgrade::{abort_upgrade, reconcile_version};
use crate::system::api::{api_error, as_kubelet, retry_api};
use crate::system::systemd::{self, Action};
use crate::system::{files, static_pods};
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::restored;
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{RESTORE_SEEN, unit};
use model::role::{ControlPlaneRole, NodeSpec};

/// The content of [`RESTORE_SEEN`] in a cluster without a restore.
const NEVER: &str = "never";

/// Makes the cluster fit its machines, and tells the nodes of the restore; done once for each `id`, etcd's new one.
pub fn settle(client: &AdminClient<'_>, spec: &NodeSpec, id: &str) -> Result<(), StepError> {
    let host = client.host();
    if retry_api(host, || restored::read(client).map_err(api_error))?.as_deref() == Some(id) {
        return Ok(());
    }
    retry_api(host, || abort_upgrade(client).map_err(api_error))?;
    reconcile_version(client, spec)?;
    retry_api(host, || restored::note(client, id).map_err(api_error))
}

/// Notes that this machine's programs were started after this restore.
pub fn seen(host: &dyn Host, id: &str) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(RESTORE_SEEN, id)).map(|_| ())
}

/// A restore on another machine, for which this node has not started anew yet.
pub struct PendingRestore<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    id: String,
}

impl<'a> PendingRestore<'a> {
    /// Asks the cluster once. Where it is silent nothing is noted, so the next look finds the restore.
    pub fn detect(host: &'a dyn Host, spec: &'a NodeSpec) -> Result<Option<Self>, StepError> {
        let Some(id) = last(host, spec) else { return Ok(None) };
        match read_text(host, RESTORE_SEEN)? {
            // A node that is new has started after all restores.
            None => seen(host, &id).map(|()| None),
            Some(seen) => Ok((seen != id && id != NEVER).then_some(Self { host, spec, id })),
        }
    }

    /// Starts anew what knew the cluster before; may be repeated.
    pub fn restart_components(&self) -> Result<(), StepError> {
        let Self { host, spec, id } = self;
        let role = with_external_etcd(spec);
        // What follows may fail for long, and must not cost the control plane a restart at each try.
        let started = format!("{id}, not settled");
        if read_text(*host, RESTORE_SEEN)?.as_ref() != Some(&started) {
            log::info!("the cluster was restored from a snapshot: the kubelet starts anew");
            host.run(&systemd::command(Action::Restart, unit::KUBELET))?;
            if role.is_some() {
                // The kubelet starts it again.
                static_pods::stop_control_plane(*host)?;
                seen(*host, &started)?;
            }
        }
        if let Some(role) = role {
            settle(&AdminClient::own_first(*host, spec, role)?, spec, id)?;
        }
        seen(*host, id)
    }
}

/// Has the agent give this machine's Node its labels again, which are the snapshot's. The machine's lock must be free.
pub fn apply_again(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if spec.kubernetes().is_some() {
        host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
    }
    Ok(())
}

fn with_external_etcd(spec: &NodeSpec) -> Option<&ControlPlaneRole> {
    spec.control_plane().filter(|role| role.etcd.is_some())
}

/// What names the last restore; `None` without an answer.
fn last(host: &dyn Host, spec: &NodeSpec) -> Option<String> {
    // A machine of an external etcd has no credentials with which it could write the note.
    if let Some(role) = with_external_etcd(spec) {
        let etcd = Etcd::of_control_plane(host, role).ok()?;
        // One without a quorum may be of the old cluster.
        let mut members = role.etcd.iter().flatten().filter(|(_, at)| etcd.answers(**at).is_ok());
        return members.find_map(|(_, at)| etcd.cluster_id(*at).ok());
    }
    let api = as_kubelet(host, spec).ok()?;
    Some(restored::read(&api).ok()?.unwrap_or_else(|| NEVER.to_owned()))
}
