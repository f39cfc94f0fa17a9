//! Remembers the keys that the cluster has dropped, and keeps an outdated seed from bringing them back.

use std::collections::BTreeSet;

use host::Host;
use host::error::StepError;
use model::config::FirstVersion;
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, KEY_HISTORY, ROLE_FILE};
use model::role::RoleFile;
use serde::{Deserialize, Serialize};

use super::{read_json, read_role};
use crate::system::files;

/// The content of [`KEY_HISTORY`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct KeyHistory {
    pub version: FirstVersion,
    /// The fingerprints of the dropped keys.
    pub retired: BTreeSet<String>,
    /// The service account key for which the kubelet was last restarted.
    pub token_key: Option<String>,
}

impl KeyHistory {
    /// `None` if this node's keys have never changed.
    pub fn read(host: &dyn Host) -> Result<Option<Self>, StepError> {
        read_json(host, KEY_HISTORY)
    }

    /// Whether the node has, or has had, each of the keys in `other`. `current` are the keys that it has now.
    pub fn covers(&self, current: &BTreeSet<String>, other: &BTreeSet<String>) -> bool {
        other.is_subset(&(current | &self.retired))
    }
}

/// Replaces the keys in the seed's role file by this node's own, if the seed was rendered before their last change.
pub fn override_seed(host: &dyn Host) -> Result<(), StepError> {
    let Some(history) = KeyHistory::read(host)? else { return Ok(()) };
    // The agent reports an invalid or foreign seed itself.
    let Some((seed, own)) = read_role(host, ROLE_FILE)?.zip(read_role(host, ACCEPTED_ROLE_FILE)?) else {
        return Ok(());
    };
    let scrubbed = seed.clone().scrub();
    let is_own = seed.name == own.name && history.covers(&own.pki.fingerprints(), &seed.pki.fingerprints());
    if !is_own || scrubbed.pki == own.pki {
        return Ok(());
    }
    log::warn!("ignoring the seed's keys, which predate a rotation or a renewal");
    // A control plane node has its private keys on disk. A worker may still need the seed's token.
    let seed = if seed.control_plane.is_some() { scrubbed } else { seed };
    let merged = RoleFile { pki: own.pki, ..seed }.with_lowest_version();
    files::write(host, &FileSpec::secret(ROLE_FILE, merged.to_toml())).map(drop)
}
