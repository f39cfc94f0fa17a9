//! Installs the manifests that the cluster has never had, and reverts manual edits to those in `sync` mode.
//!
//! The manifests come from the confirmed configuration, so an aborted rollout installs none. Only
//! [`crate::system::reconcile`] changes or removes a manifest.

use crate::system::api::{api_error, log_wait};
use crate::system::config::trial;
use crate::system::ledger::{settings, store};
use crate::system::manifests::{Applier, applied};
use host::api::admin_client::AdminClient;
use host::api::{lease, setup_record, upgrade};
use host::error::StepError;
use model::role::NodeSpec;
use model::role::manifest::{Manifest, Mode};
use model::upgrade::Phase;

const LEASE_TIMEOUT_SECS: u64 = 600;

/// With `resync`, also applies the manifests in `sync` mode again.
pub fn reconcile(client: &AdminClient<'_>, spec: &NodeSpec, resync: bool) -> Result<(), StepError> {
    let host = client.host();
    let manifests = &settings::confirmed_or_direct(host, &store::load(host)?)?.setup.manifests;
    let due = || -> Result<Vec<&Manifest>, StepError> {
        let applied = applied(&setup_record::read(client).map_err(api_error)?)?;
        let is_due = |it: &&Manifest| {
            applied
                .get(it.name.as_str())
                .is_none_or(|entry| resync && it.mode == Mode::Sync && entry.matches(it))
        };
        Ok(manifests.iter().filter(is_due).collect())
    };
    if manifests.is_empty() || due()?.is_empty() || is_being_changed(client)? {
        return Ok(());
    }
    let lock =
        lease::acquire(client, lease::MANIFESTS, spec.name.as_str(), LEASE_TIMEOUT_SECS, &mut log_wait)?;
    let result = due().and_then(|due| Applier { client, spec, lock: &lock }.apply_all(&due));
    lock.release_after(result)
}

fn is_being_changed(client: &AdminClient<'_>) -> Result<bool, StepError> {
    let rollout = upgrade::read(client).map_err(api_error)?;
    Ok(trial::check_none_open(client.host()).is_err()
        || rollout.is_some_and(|it| it.phase == Phase::Running && it.upgrade_spec.plan.apply().is_some()))
}
