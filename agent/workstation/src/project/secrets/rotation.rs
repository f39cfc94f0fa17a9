//! The state of a key rotation in the secrets file.
//!
//! `[pki]` and `[node_api]` always have the keys with which the nodes sign. `[rotation]` has the other keys: the next
//! ones before [`Phase::Sign`], and the previous ones from then on. A reversal therefore only swaps them again.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use model::identity::{Part, fingerprint};
use model::node_api::authority::Authority;
use model::pki::{KeyPairPem, Pair};
use model::role::types::Secret;

pub use model::ledger::key_record::Phase;

#[derive(Debug, Clone)]
pub struct Rotation {
    pub phase: Phase,
    /// Whether the rotation is returning to the keys with which it began.
    pub is_reverted: bool,
    /// In a renewal, these are the previous certificates of the same keys.
    pub cas: BTreeMap<Part, Pair>,
    pub service_account: Option<KeyPairPem>,
    pub node_api: Option<Secret>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Retired {
    pub fingerprints: BTreeSet<String>,
    /// The secrets with which the workstation reaches a node that has missed a rotation, oldest first.
    pub node_api_keys: Vec<Secret>,
}

/// Returns the fingerprint of the node API's CA.
pub fn node_api_fingerprint(secret: &Secret) -> Option<String> {
    fingerprint(&Authority::new(secret).ok()?.certificate)
}
