//! Copies this node's etcd snapshots to an S3 bucket, a mounted directory or both, so that the snapshots survive the
//! loss of the node's disk.

use std::path::{Path, PathBuf};

use crate::system::disk_space::is_in_var;
use crate::system::files;
use crate::system::snapshots::list::{COPIED, DATA, KEYS, RECORD, SEALED_KEYS, Snapshot, all, all_in};
use crate::system::snapshots::retention;
use crate::system::snapshots::tools::DATABASE_TIMEOUT;
use host::error::StepError;
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::role::shared::Snapshots;
use model::role::{NodeSpec, S3};
use model::snapshot_keys::SealedKeys;

/// Copies this node's etcd snapshots, newest first, to each configured destination: an S3 bucket, a mounted directory
/// or both. Skips snapshots that were already copied. Returns the number of snapshots copied.
///
/// The caller need not hold the node lock. A snapshot that expires during its copy is left incomplete, without its metadata.
pub fn copy(host: &dyn Host, spec: &NodeSpec) -> Result<usize, StepError> {
    let settings = &spec.snapshots;
    let mut count = 0;
    for snapshot in all(host)?.iter().rev() {
        let marker = snapshot.directory.join(COPIED);
        if settings.target().is_none() || exists(host, &marker)? {
            continue;
        }
        seal_keys(host, spec, snapshot)?;
        // Try both destinations before returning an error, so that a working destination still gets the newest
        // snapshot.
        let in_bucket = settings.s3.iter().try_for_each(|bucket| to_bucket(host, bucket, snapshot));
        let in_directory =
            settings.folder.iter().try_for_each(|it| to_directory(host, it, settings, snapshot));
        in_bucket.and(in_directory)?;
        if !exists(host, snapshot.directory.join(RECORD))? {
            continue;
        }
        host.write(&marker, b"", 0o600).map_err(|error| StepError::file("write", &marker, &error))?;
        count += 1;
    }
    Ok(count)
}

/// Encrypts the snapshot's encryption configuration, if it has one. In plaintext, it would give all Secrets to anyone
/// who can read the copy.
fn seal_keys(host: &dyn Host, spec: &NodeSpec, snapshot: &Snapshot) -> Result<(), StepError> {
    let Some((config, role)) = read_text(host, snapshot.directory.join(KEYS))?.zip(spec.control_plane())
    else {
        return Ok(());
    };
    let sealed = SealedKeys::seal(&config, &role.pki.ca_key).ok_or_else(|| {
        StepError::transient(
            "cannot encrypt the snapshot's encryption configuration",
            "run `kindling snapshot now`",
        )
    })?;
    files::write(host, &FileSpec::secret(snapshot.directory.join(SEALED_KEYS), sealed)).map(drop)
}

/// Returns the snapshot's path relative to the destination bucket or directory: `CLUSTER/NODE/TIME`.
fn relative_path(snapshot: &Snapshot) -> PathBuf {
    let time = snapshot.directory.file_name().unwrap_or_default();
    Path::new(&snapshot.record.cluster).join(&snapshot.record.node).join(time)
}

/// Calls `put(source, destination)` for each file of the snapshot. The destination is the file's path in the directory
/// `to`.
fn each_file(
    host: &dyn Host,
    snapshot: &Snapshot,
    to: &Path,
    put: impl Fn(&Path, &str) -> Result<(), StepError>,
) -> Result<(), StepError> {
    // Copy the metadata file last, because its presence marks the copy as complete.
    for name in [DATA, SEALED_KEYS, RECORD] {
        let file = snapshot.directory.join(name);
        if exists(host, &file)? {
            put(&file, &to.join(name).to_string_lossy())?;
        }
    }
    Ok(())
}

fn to_bucket(host: &dyn Host, bucket: &S3, snapshot: &Snapshot) -> Result<(), StepError> {
    each_file(host, snapshot, &relative_path(snapshot), |file, name| host.upload(bucket, name, file))
}

fn to_directory(
    host: &dyn Host,
    folder: &str,
    settings: &Snapshots,
    snapshot: &Snapshot,
) -> Result<(), StepError> {
    // A copy on the /var file system would fill /var, and would be lost together with the original.
    if !exists(host, folder)? || is_in_var(host, folder)? {
        return Err(StepError::transient(
            format!(
                "cannot copy snapshots to {folder}: the directory does not exist, or is on the same file system as /var"
            ),
            "check that `[snapshots] folder` is an existing directory on a different file system from /var. If the setting is correct, run `kindling node services NODE` to look for a failed mount",
        ));
    }
    let to = Path::new(folder).join(relative_path(snapshot));
    let put = |file: &Path, name: &str| {
        host.run(
            &Command::new("install", ["-D", "-m", "600", &file.to_string_lossy(), name])
                .timeout(DATABASE_TIMEOUT),
        )?;
        host.run(&Command::new("sync", ["--file-system", name]).timeout(DATABASE_TIMEOUT))?;
        Ok(())
    };
    each_file(host, snapshot, &to, put).inspect_err(|_| {
        // A partial copy only wastes disk space.
        let _ = files::remove(host, &to);
    })?;
    let mut copies = all_in(host, to.parent().expect("a snapshot's path should have a parent directory"))?;
    let pinned = all(host)?.into_iter().find(|snapshot| snapshot.pre_upgrade).map(|it| it.record.taken);
    copies.iter_mut().for_each(|copy| copy.pre_upgrade = Some(copy.record.taken) == pinned);
    retention::expired(&copies, settings).into_iter().try_for_each(|old| files::remove(host, &old.directory))
}
