//! Stores a snapshot or an update that an operator uploads in parts.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::operations::store;
use crate::system::disk_space::{EVICTION_FREE_PERCENT, MIN_FREE_PERCENT, Space};
use crate::system::files;
use host::error::StepError;
use host::{Host, exists};
use model::node_api::Id;
use model::node_api::operation::Operation;
use model::paths::{UPLOADED_UPDATE, UPLOADS};

pub fn directory(id: &Id) -> PathBuf {
    Path::new(UPLOADS).join(id.to_string())
}

/// Writes one part. A repeated part overwrites itself. A new upload replaces all others that no restore is using.
pub fn write(host: &dyn Host, id: &Id, name: &str, offset: u64, bytes: &[u8]) -> Result<(), StepError> {
    let path = directory(id).join(name);
    let failed = |error| StepError::file("write", &path, &error);
    check_offset(
        &path,
        offset,
        "check that no other operator is restoring the cluster, then run `kindling restore` again",
    )?;
    let in_use = check_unused(host, id)?;
    if !exists(host, directory(id))? {
        let others = host.list(UPLOADS.as_ref()).map_err(failed)?;
        for other in others.iter().filter(|name| in_use.iter().all(|it| it.to_string() != **name)) {
            files::remove(host, Path::new(UPLOADS).join(other))?;
        }
    }
    Space::of_var(host)?.require_free("the uploaded snapshot", bytes.len() as u64, MIN_FREE_PERCENT)?;
    write_part(&path, offset, bytes)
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

/// Returns the uploads that are in use, unless `id` is one of them.
fn check_unused(host: &dyn Host, id: &Id) -> Result<Vec<Id>, StepError> {
    let in_use = restored(host)?;
    if in_use.contains(id) {
        return Err(StepError::permanent(
            "a running restore is using this upload",
            "run `kindling node operations NODE`",
        ));
    }
    Ok(in_use)
}
