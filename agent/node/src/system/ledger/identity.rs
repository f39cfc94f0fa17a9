//! Compares this control plane node's keys with the ledger's record of the cluster's identity.

use super::revoked::api_settings;
use crate::system::api::{api_error, retry_api};
use crate::system::config::current_role;
use host::Host;
use host::api::admin_client::AdminClient;
use host::api::setup_record;
use host::error::StepError;
use model::identity::fingerprint;
use model::ledger::key_record::{KeyRecord, KeySet};
use model::node_api::config::Config;
use model::role::file::Pki;

pub fn key_set(pki: &Pki, api: Option<&Config>) -> KeySet {
    KeySet {
        signers: pki.signers().into_iter().chain(api.and_then(|it| fingerprint(&it.ca))).collect(),
        trusted: &pki.fingerprints() | &api.map(Config::fingerprints).unwrap_or_default(),
    }
}

pub fn own_keys(host: &dyn Host) -> Result<KeySet, StepError> {
    Ok(key_set(&current_role(host)?.pki, api_settings(host)?.as_ref()))
}

/// Fails if the seed of this joining node predates a rotation. Such a seed may have no access to the ledger, so the copy
/// in etcd counts too.
pub fn check_join(client: &AdminClient<'_>, ledger: &KeyRecord) -> Result<(), StepError> {
    let host = client.host();
    let read = || setup_record::read(client).and_then(|it| setup_record::identity(&it)).map_err(api_error);
    let mut record = retry_api(host, read)?;
    record.merge(ledger.clone());
    record.check(&own_keys(host)?).map_err(|conflict| {
        StepError::permanent(
            format!("the seed was rendered from an outdated secrets file: {conflict}"),
            "run `kindling render --node NODE` with the current secrets file, and boot the node with a new disk and that seed",
        )
    })
}

/// Fails if this node signs with a dropped key. Any other difference is left to the rotation, because a restore must
/// work in each of its phases.
pub fn check_rejoin(host: &dyn Host, ledger: &KeyRecord) -> Result<(), StepError> {
    if own_keys(host)?.signers.is_disjoint(&ledger.dropped) {
        return Ok(());
    }
    Err(StepError::permanent(
        "this node has missed a rotation, and signs with a key that the cluster has dropped",
        "run `kindling render --node NODE`, and boot the node with a new disk and that seed",
    ))
}
