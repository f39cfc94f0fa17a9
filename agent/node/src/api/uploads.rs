//! Stores a snapshot or an update that an operator uploads in parts.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::operations::store;
use crate::system::disk_space::{EVICTION_FREE_PERCENT, MIN_FREE_PERCENT, Space};
use crate::system::files;
use host::error::StepError;
use host::{Host, date, exists};
use model::node_api::Id;
use model::node_api::call::SNAPSHOT_FILES;
use model::node_api::operation::Operation;
use model::paths::{UPLOADED_UPDATE, UPLOADS};

/// An upload that has received no part for this long has lost its client.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

pub fn directory(id: &Id) -> PathBuf {
    Path::new(UPLOADS).join(id.to_string())
}

/// Writes one part. A repeated part overwrites itself.
///
/// A new upload removes the idle ones. If /var is short of space, it removes all others that no operation is using.
pub fn write(host: &dyn Host, id: &Id, name: &str, offset: u64, bytes: &[u8]) -> Result<(), StepError> {
    let path = directory(id).join(name);
    check_offset(
        &path,
        offset,
        "repeat the command. `kindling node prune` removes an upload, and so does another upload if /var is short of space",
    )?;
    check_unused(host, id)?;
    let require_space =
        || Space::of_var(host)?.require_free("the uploaded snapshot", bytes.len() as u64, MIN_FREE_PERCENT);
    let is_short = require_space().is_err();
    if is_short || !exists(host, directory(id))? {
        let others = unused(host)?.into_iter().filter(|other| *other != directory(id));
        others.filter(|other| is_short || is_idle(host, other)).try_for_each(|it| files::remove(host, it))?;
        require_space()?;
    }
    write_part(&path, offset, bytes)
}

fn is_idle(host: &dyn Host, upload: &Path) -> bool {
    let paths = SNAPSHOT_FILES.map(|name| upload.join(name)).into_iter().chain([upload.to_owned()]);
    let last_write = paths.filter_map(|path| path.metadata().and_then(|it| it.modified()).ok()).max();
    last_write.is_none_or(|at| (date(host) - time::OffsetDateTime::from(at)).unsigned_abs() > IDLE_TIMEOUT)
}

/// Returns the directories of the uploads that no running operation reads.
pub fn unused(host: &dyn Host) -> Result<Vec<PathBuf>, StepError> {
    let upload = |(_, job): (Id, store::Job)| match job.request.operation {
        Operation::Restore { snapshot, .. } | Operation::VerifySnapshot { snapshot } => {
            Some(directory(&snapshot.upload))
        }
        _ => None,
    };
    let (in_use, all) =
        (Vec::from_iter(store::running(host)?.into_iter().filter_map(upload)), Path::new(UPLOADS));
    let names = host.list(all).map_err(|error| StepError::file("read", all, &error))?;
    Ok(names.iter().map(|name| all.join(name)).filter(|it| !in_use.contains(it)).collect())
}

/// Writes one part of an update's file. The upgrade verifies the file's digest.
pub fn write_update(host: &dyn Host, name: &str, offset: u64, bytes: &[u8]) -> Result<(), StepError> {
    let path = Path::new(UPLOADED_UPDATE).join(name);
    check_offset(
        &path,
        offset,
        "check that no other operator is upgrading the cluster, then repeat the command",
    )?;
    Space::of_var(host)?.require_free("the uploaded image", bytes.len() as u64, EVICTION_FREE_PERCENT)?;
    write_part(&path, offset, bytes)
}

pub fn list_update(host: &dyn Host) -> Result<BTreeMap<String, u64>, StepError> {
    let directory = Path::new(UPLOADED_UPDATE);
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    Ok(names.into_iter().map(|name| (name.clone(), size_of(&directory.join(name)))).collect())
}

fn size_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |it| it.len())
}

fn check_offset(path: &Path, offset: u64, remedy: &str) -> Result<(), StepError> {
    if offset > size_of(path) {
        return Err(StepError::permanent("an earlier part of the upload is missing", remedy));
    }
    Ok(())
}

fn write_part(path: &Path, offset: u64, bytes: &[u8]) -> Result<(), StepError> {
    let write = || {
        DirBuilder::new().recursive(true).mode(0o700).create(host::atomic::directory_of(path))?;
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
        file.write_all_at(bytes, offset)?;
        // Sync each part, because etcd's own syncs would wait for a large backlog.
        file.sync_data()
    };
    write().map_err(|error| StepError::file("write", path, &error))
}

pub fn discard(host: &dyn Host, id: &Id) -> Result<(), StepError> {
    check_unused(host, id)?;
    files::remove(host, directory(id))
}

/// Returns the uploads of the restores that are running on this node.
pub fn restored(host: &dyn Host) -> Result<Vec<Id>, StepError> {
    let upload = |(_, job): (Id, store::Job)| match job.request.operation {
        Operation::Restore { snapshot, .. } if !job.request.dry_run => Some(snapshot.upload),
        _ => None,
    };
    Ok(store::running(host)?.into_iter().filter_map(upload).collect())
}

fn check_unused(host: &dyn Host, id: &Id) -> Result<(), StepError> {
    if restored(host)?.contains(id) {
        return Err(StepError::permanent(
            "a running restore is using this upload",
            "run `kindling node operations NODE`",
        ));
    }
    Ok(())
}
