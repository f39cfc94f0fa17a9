//! The boot phases that determine the node's role file, and load it.

use std::path::Path;

use super::context::{Boot, Next, PhaseResult};
use crate::bootstrap::{previous_seeds, user_data};
use crate::system::config::{applied, key_history};
use crate::system::identity;
use host::error::StepError;
use host::exists;
use host::role_file::load_here;
use model::paths::{SEED, SEED_IS_READ};

pub(super) fn forget_previous_seeds(boot: &mut Boot<'_>) -> PhaseResult {
    previous_seeds::forget(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn complete_seed(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() {
        for warning in user_data::complete(boot.host)? {
            log::warn!("{warning}");
            boot.environment.print(&format!("kindling: warning: {warning}"));
        }
    }
    Ok(Next::Continue)
}

pub(super) fn keep_rotated_keys(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() {
        key_history::override_seed(boot.host)?;
    }
    Ok(Next::Continue)
}

pub(super) fn keep_applied_settings(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() && applied::override_seed(boot.host)? {
        return boot.reboot_to_use("the network settings of the rescue seed");
    }
    Ok(Next::Continue)
}

pub(super) fn load(boot: &mut Boot<'_>) -> PhaseResult {
    let (spec, warnings) = load_here(boot.role_file, boot.host).map_err(|report| {
        let explained = boot.uses_seed().then(|| user_data::explain_missing_role_file(boot.host)).flatten();
        StepError::permanent(
            explained.unwrap_or(report).to_string(),
            "run `kindling render` again and boot the node with the new seed; nothing was changed on this node",
        )
    })?;
    if !warnings.problems.is_empty() {
        log::warn!("{warnings}");
    }
    boot.spec = Some(spec);
    Ok(Next::Continue)
}

/// Flushes the files that cloud-init wrote from the seed to disk, so that they survive a power failure. cloud-init does
/// not flush these files, and does not write them again on the next boot.
pub(super) fn sync_seed(boot: &mut Boot<'_>) -> PhaseResult {
    let host = boot.host;
    if exists(host, SEED)? && !exists(host, SEED_IS_READ)? {
        host.sync();
        let mark = Path::new(SEED_IS_READ);
        host.write(mark, b"read\n", 0o644).map_err(|error| StepError::file("write", mark, &error))?;
    }
    Ok(Next::Continue)
}

pub(super) fn identify_cluster(boot: &mut Boot<'_>) -> PhaseResult {
    boot.accepted = Some(identity::accepted(boot.host, boot.spec().clone())?);
    Ok(Next::Continue)
}
