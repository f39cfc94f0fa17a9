//! A request that changes a node's keys and certificates, and none of its settings.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::FirstVersion;
use crate::role::types::Secret;

/// Accompanies a role file whose `[pki]` table has the wanted keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyChange {
    pub version: FirstVersion,
    /// The node API's file.
    pub node_api: Secret,
    /// Replacements for the kubelet's certificates, which the node uses only if its own are unusable.
    pub kubelet: Option<KubeletCertificates>,
    /// Identifies a change of the key with which all API servers sign tokens. The kubelet restarts once for each value,
    /// which replaces the tokens of its pods.
    pub token_key: Option<String>,
    /// The fingerprints of the keys that a rotation has dropped, or drops with this change.
    pub retired: BTreeSet<String>,
    /// Allows the change to remove a trusted key that the sender lacks.
    pub force: bool,
}

/// Each is a certificate and its key in PEM format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KubeletCertificates {
    pub client: Secret,
    pub server: Secret,
}

/// The keys that a node has, or that a [`KeyChange`] gives it, by fingerprint.
#[derive(Debug, Clone, Default)]
pub struct Fingerprints {
    pub signers: BTreeSet<String>,
    /// Includes the signers.
    pub trusted: BTreeSet<String>,
    pub retired: BTreeSet<String>,
}

/// Why the keys of a secrets file or of a seed do not fit the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    #[error("the cluster signs with a key that the secrets file lacks")]
    UnknownSigner,
    #[error("the cluster trusts a key that the secrets file lacks")]
    UnknownTrusted,
    #[error("the secrets file has a key that the cluster has dropped")]
    Retired,
    #[error("the secrets file is in another phase of the rotation than the cluster")]
    OtherPhase,
}

impl Conflict {
    pub fn remedy(self) -> &'static str {
        match self {
            Self::UnknownSigner | Self::Retired => {
                "get the current secrets file from the operator who has rotated the keys; `kindling rollout history` shows who that was. `kindling secrets fetch` updates a copy that was made during that rotation"
            }
            Self::OtherPhase => {
                "run `kindling secrets fetch`, or continue with `kindling secrets rotate-identity`"
            }
            Self::UnknownTrusted => {
                "another operator has started a rotation: continue it with that operator's secrets file. If that file is lost, run `kindling secrets rotate-identity --force`, which replaces the rotation"
            }
        }
    }
}

impl Fingerprints {
    /// Checks that an outdated secrets file neither removes a newer key nor brings back a dropped one.
    pub fn check_change_to(&self, wanted: &Self, force: bool) -> Result<(), Conflict> {
        let known = &wanted.trusted | &wanted.retired;
        if !self.signers.is_subset(&known) {
            Err(Conflict::UnknownSigner)
        } else if !self.retired.is_disjoint(&wanted.trusted) {
            Err(Conflict::Retired)
        } else if !force && !self.trusted.is_subset(&known) {
            Err(Conflict::UnknownTrusted)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first trusted key signs.
    fn keys(trusted: &str, retired: &str) -> Fingerprints {
        let set = |text: &str| text.chars().map(String::from).collect();
        Fingerprints { signers: set(&trusted[..1]), trusted: set(trusted), retired: set(retired) }
    }

    #[test]
    fn a_node_can_follow_each_phase_and_skip_any_of_them() {
        let phases = [keys("a", ""), keys("ab", ""), keys("ba", ""), keys("b", "a"), keys("c", "ab")];
        for (at, current) in phases.iter().enumerate() {
            phases[at..].iter().for_each(|wanted| assert_eq!(current.check_change_to(wanted, false), Ok(())));
        }
        assert_eq!(keys("ba", "").check_change_to(&keys("ab", ""), false), Ok(()));
        assert_eq!(keys("ab", "").check_change_to(&keys("a", "b"), false), Ok(()));
    }

    #[test]
    fn an_outdated_file_changes_no_key() {
        let check = |current: Fingerprints, wanted, force| current.check_change_to(&wanted, force);
        assert_eq!(check(keys("ab", ""), keys("a", ""), false), Err(Conflict::UnknownTrusted));
        assert_eq!(check(keys("ab", ""), keys("ac", ""), false), Err(Conflict::UnknownTrusted));
        assert_eq!(check(keys("ab", ""), keys("ac", ""), true), Ok(()));
        assert_eq!(check(keys("ba", ""), keys("a", ""), true), Err(Conflict::UnknownSigner));
        assert_eq!(check(keys("b", "a"), keys("ba", ""), true), Err(Conflict::Retired));
    }
}
