//! The state of a key rotation in the secrets file.
//!
//! `[pki]` and `[node_api]` always have the keys with which the nodes sign. `[rotation]` has the other keys: the next
//! ones before [`Phase::Sign`], and the previous ones from then on. A reversal therefore only swaps them again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use model::identity::{Part, fingerprint};
use model::node_api::authority::Authority;
use model::pki::{KeyPairPem, Pair};
use model::role::types::Secret;

/// The phase that is in progress. It is saved before any node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The nodes learn to trust both keys, or receive the renewed certificates.
    Trust,
    /// The pods restart, so that they trust both cluster CAs.
    Restart,
    Sign,
    Drop,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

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
