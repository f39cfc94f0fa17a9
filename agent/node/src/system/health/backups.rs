//! Reads when this node last took and copied a snapshot, and records whether its last attempt has failed.

use crate::system::files;
use crate::system::snapshots::list::{COPIED, all};
use host::error::StepError;
use host::{Host, exists};
use model::file_spec::FileSpec;
use model::health::Backups;
use model::paths::BACKUP_ERROR;
use model::role::NodeSpec;

pub(super) fn read(host: &dyn Host, spec: &NodeSpec) -> Result<Backups, StepError> {
    let mut backups = Backups {
        interval_secs: u64::from(spec.snapshots.every_hours) * 3600,
        has_destination: spec.snapshots.target().is_some(),
        last_attempt_failed: exists(host, BACKUP_ERROR)?,
        ..Backups::default()
    };
    for snapshot in all(host)? {
        backups.taken = snapshot.record.taken.0.unix_timestamp().try_into().ok();
        if exists(host, snapshot.directory.join(COPIED))? {
            backups.copied = backups.taken;
        }
    }
    Ok(backups)
}

/// Records the outcome of a scheduled snapshot, or of a copy.
pub fn record(host: &dyn Host, error: Option<&StepError>) {
    let result = match error {
        Some(error) => {
            files::write(host, &FileSpec::secret(BACKUP_ERROR, error.cause.replace('\n', " "))).map(drop)
        }
        None => files::remove(host, BACKUP_ERROR),
    };
    if let Err(error) = result {
        log::warn!("{error}");
    }
}
