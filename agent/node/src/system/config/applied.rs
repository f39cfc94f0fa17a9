//! Keeps a seed from undoing the settings that `kindling apply` has made.

use serde::{Deserialize, Serialize};

use super::{network, read_json, read_role};
use crate::system::files;
use host::error::StepError;
use host::{Host, read_text};
use model::config::{FirstVersion, RESCUE_MARKER, Staged};
use model::file_spec::FileSpec;
use model::identity::fingerprint;
use model::paths::{ACCEPTED_ROLE_FILE, CONFIG_APPLIED, ROLE_FILE, SEED_ID};
use model::role::RoleFile;

/// The content of [`CONFIG_APPLIED`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Applied {
    version: FirstVersion,
    pub revision: String,
    /// A rescue seed takes effect only if it was rendered after this time.
    pub issued: u64,
}

impl Applied {
    pub fn read(host: &dyn Host) -> Result<Option<Self>, StepError> {
        read_json(host, CONFIG_APPLIED)
    }

    pub fn of(host: &dyn Host, staged: &Staged) -> Result<Self, StepError> {
        // The attached rescue seed may come from a workstation whose clock is ahead.
        let issued = staged.issued.max(rescue_time(host)?.unwrap_or(0));
        Ok(Self { version: FirstVersion, revision: staged.revision.clone(), issued })
    }
}

/// Returns when the attached seed was rendered, if it is a rescue seed.
pub fn rescue_time(host: &dyn Host) -> Result<Option<u64>, StepError> {
    Ok(read_text(host, SEED_ID)?.and_then(|id| id.trim().rsplit_once(RESCUE_MARKER)?.1.parse().ok()))
}

/// Replaces the settings in the seed's role file by the applied settings, or discards those for a newer rescue seed.
///
/// Returns whether the node must reboot to use the rescue seed's network settings.
pub fn override_seed(host: &dyn Host) -> Result<bool, StepError> {
    let Some(applied) = Applied::read(host)? else { return Ok(false) };
    // The agent reports an invalid or foreign seed itself.
    let Some(seed) = read_role(host, ROLE_FILE)? else { return Ok(false) };
    let accepted = read_role(host, ACCEPTED_ROLE_FILE)?;
    if accepted
        .as_ref()
        .is_some_and(|own| fingerprint(&own.pki.ca) != fingerprint(&seed.pki.ca) || own.name != seed.name)
    {
        return Ok(false);
    }
    if rescue_time(host)? > Some(applied.issued) {
        log::info!("the node has booted with a rescue seed: discarding configuration {}", applied.revision);
        let network_files = network::own_files(host)?;
        network_files.iter().try_for_each(|path| files::remove(host, path))?;
        return files::remove(host, CONFIG_APPLIED).map(|()| !network_files.is_empty());
    }
    let accepted = accepted.ok_or_else(|| {
        StepError::permanent(
            format!("this agent cannot read the applied configuration in {ACCEPTED_ROLE_FILE}"),
            "run `kindling render --node NODE --rescue`, and boot the node with that seed",
        )
    })?;
    // A manual update raises the version through the seed.
    let kubernetes = accepted.kubernetes.max(seed.kubernetes);
    let merged = RoleFile { kubernetes, ..accepted }.with_credentials_of(&seed);
    if merged != seed {
        log::warn!(
            "ignoring the seed's settings, which differ from the applied configuration {}",
            applied.revision
        );
        files::write(host, &FileSpec::secret(ROLE_FILE, merged.to_toml()))?;
    }
    Ok(false)
}
