//! Keeps the etcd data that a restore or a rejoin replaces, as snapshots that never expire.
//!
//! The member's directory is renamed into [`REPLACED`], and is turned into a snapshot there. Nothing is copied, so this
//! needs no disk space, and the data is safe even if the conversion fails. A directory is listed once it has its metadata
//! file. Retention, the copies off the node and the age of the newest snapshot ignore these snapshots.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::list::{DATA, RECORD, Snapshot, all_in};
use super::tools::{SnapshotStatus, append_checksum, check};
use super::{contents, metadata};
use crate::system::files;
use host::error::StepError;
use host::{Command, Host, date, exists, read_text};
use model::file_spec::FileSpec;
use model::node_api::call::REPLACED_SUFFIX;
use model::paths::{ETCD_BEFORE, ETCD_BEFORE_REJOIN, ETCD_MEMBER, REPLACED};
use model::role::NodeSpec;
use model::role::types::Timestamp;

/// The database file in the directory of an etcd member.
pub const DATABASE: &str = "snap/db";
/// The file in [`REPLACED`] with the name of the snapshot to which `kindling restore --undo` returns.
const UNDO_TARGET: &str = "undo";

/// The replaced data in one directory, whether or not it is a complete snapshot yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replaced {
    /// When etcd last wrote the data.
    pub written: OffsetDateTime,
}

impl Replaced {
    fn parse(name: &str) -> Option<Self> {
        Some(Self { written: Timestamp::from_a_name(name.strip_suffix(REPLACED_SUFFIX)?)?.0 })
    }

    pub fn name(self) -> String {
        Timestamp(self.written).in_a_name() + REPLACED_SUFFIX
    }

    pub fn directory(self) -> PathBuf {
        Path::new(REPLACED).join(self.name())
    }

    pub fn database(self, host: &dyn Host) -> Result<PathBuf, StepError> {
        let original = self.directory().join(DATABASE);
        Ok(if exists(host, &original)? { original } else { self.directory().join(DATA) })
    }

    /// Turns the directory into a snapshot. Safe to repeat. Returns false if it already was one.
    pub fn complete(self, host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
        let directory = self.directory();
        if exists(host, directory.join(RECORD))? {
            return Ok(false);
        }
        // An external etcd has its own user, and the snapshot service can read only root's files.
        host.run(&Command::new("chown", ["-R", "root:root", &directory.to_string_lossy()]))?;
        let (database, data) = (self.database(host)?, directory.join(DATA));
        if database != data {
            files::rename(host, &database, &data)?;
        }
        if exists(host, &data)? {
            append_checksum(host, &data)?;
        }
        metadata::copy_encryption_keys(host, spec, &directory)?;
        let status = match self.verify(host, spec)? {
            Some(status) => {
                ["snap", "wal"].into_iter().try_for_each(|name| files::remove(host, directory.join(name)))?;
                status
            }
            // The write-ahead log of a damaged database stays, because it holds the most recent writes.
            None => SnapshotStatus::default(),
        };
        let record = metadata::new(host, spec, self.written, &status, String::new(), None);
        metadata::write(host, &directory, &record).map(|()| true)
    }

    /// Records the result of a full check. Returns `None` if the database is damaged.
    fn verify(self, host: &dyn Host, spec: &NodeSpec) -> Result<Option<SnapshotStatus>, StepError> {
        let directory = self.directory();
        // Kindling's own reader comes first, because no damage can make it hang.
        contents::record_check(host, spec, &directory)?;
        if self.damage(host).is_some() {
            return Ok(None);
        }
        match check(host, &directory.join(DATA).to_string_lossy()) {
            Ok(status) => Ok(Some(status)),
            Err(error) => contents::record_damage(host, &directory, error.cause).map(|()| None),
        }
    }

    pub fn damage(self, host: &dyn Host) -> Option<String> {
        contents::last_check(host, &self.directory())?.damage
    }
}

/// Returns all replaced data, oldest first.
pub fn all(host: &dyn Host) -> Result<Vec<Replaced>, StepError> {
    let directory = Path::new(REPLACED);
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    Ok(names.iter().filter_map(|name| Replaced::parse(name)).collect())
}

/// Returns the complete snapshots, oldest first.
pub fn snapshots(host: &dyn Host) -> Result<Vec<Snapshot>, StepError> {
    all_in(host, Path::new(REPLACED))
}

fn undo_target_file() -> PathBuf {
    Path::new(REPLACED).join(UNDO_TARGET)
}

/// Returns the data from before the last restore.
pub fn undo_target(host: &dyn Host) -> Result<Option<Replaced>, StepError> {
    let name = read_text(host, undo_target_file())?;
    Ok(all(host)?.into_iter().find(|it| Some(it.name()) == name))
}

/// Makes `kindling restore --undo` ignore the data that was replaced so far. That data is kept.
pub fn clear_undo_target(host: &dyn Host) -> Result<(), StepError> {
    migrate(host)?;
    files::remove(host, undo_target_file())
}

/// Moves the data of this node's stopped etcd member, if it has any. With `is_restore`, that data becomes the
/// [`undo_target`], unless an unfinished restore has already set the original data aside.
pub fn set_aside(host: &dyn Host, is_restore: bool) -> Result<(), StepError> {
    migrate(host)?;
    if !exists(host, ETCD_MEMBER)? {
        return Ok(());
    }
    move_here(host, ETCD_MEMBER, is_restore && undo_target(host)?.is_none())
}

/// Takes over the data that an agent up to release 0.5.0 has set aside.
fn migrate(host: &dyn Host) -> Result<(), StepError> {
    if exists(host, ETCD_BEFORE)? {
        files::remove(host, undo_target_file())?;
        move_here(host, ETCD_BEFORE, !exists(host, ETCD_BEFORE_REJOIN)?)?;
    }
    files::remove(host, ETCD_BEFORE_REJOIN)
}

fn move_here(host: &dyn Host, member: &str, is_undo_target: bool) -> Result<(), StepError> {
    let written = files::modified(host, &Path::new(member).join(DATABASE)).unwrap_or_else(|_| date(host));
    let (mut replaced, taken) = (Replaced { written }, all(host)?);
    while taken.iter().any(|it| it.name() == replaced.name()) {
        replaced.written += time::Duration::SECOND;
    }
    host.run(&Command::new("install", ["-d", "-m", "700", REPLACED]))?;
    // The name counts only once its directory exists, so the rename completes both changes.
    if is_undo_target {
        files::write(host, &FileSpec::secret(undo_target_file(), replaced.name()))?;
    }
    files::rename(host, member, replaced.directory())
}

/// Turns all replaced data into snapshots. A failure is only reported, because it must not block a recovery.
pub fn complete_all(host: &dyn Host, spec: &NodeSpec, report: &mut dyn FnMut(&str)) {
    let all = all(host).inspect_err(|error| report(&format!("warning: {error}"))).unwrap_or_default();
    for replaced in all {
        let name = format!("{}:{}", spec.name, replaced.name());
        match (replaced.complete(host, spec), replaced.damage(host)) {
            (Ok(false), _) => {}
            (Ok(true), None) => report(&format!("kept the replaced etcd data as the snapshot {name}")),
            (Ok(true), Some(damage)) => report(&format!(
                "warning: kept the replaced etcd data as {name}, but it cannot be restored: {damage}"
            )),
            (Err(error), _) => report(&format!(
                "warning: the replaced etcd data is kept in {}, but is not listed as a snapshot yet: {error}. After fixing the cause, run `kindling snapshot now --node {}`",
                replaced.directory().display(),
                spec.name
            )),
        }
    }
}
