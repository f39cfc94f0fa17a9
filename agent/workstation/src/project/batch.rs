//! Writes many private files below one directory: all of them or, after an error in rendering, none.
//!
//! The files are staged in a temporary directory, synced together, and then renamed. Syncing each file separately would
//! take most of the time for a large cluster.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::files::{self, FileError, failed};
use super::gitignore;
use host::atomic::directory_of;

/// No node name has an underscore, so a staging directory is never mistaken for a seed.
const STAGING_PREFIX: &str = ".staging_";
const BLOCK_BYTES: usize = 4096;
/// A journalling file system commits concurrent syncs together.
const SYNC_THREADS: usize = 32;

/// A file of a batch, and whether it differs from the one that was there.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Written {
    pub path: PathBuf,
    pub changed: bool,
}

pub struct Batch {
    directory: PathBuf,
    /// `None` in a dry run.
    staging: Option<TempDir>,
    is_new: bool,
    files: Vec<Written>,
}

impl Batch {
    /// The caller must hold the cluster directory's lock.
    pub fn new(directory: &Path, dry_run: bool) -> Result<Self, FileError> {
        let mut batch = Self { directory: directory.into(), staging: None, is_new: false, files: Vec::new() };
        if !dry_run {
            batch.is_new = !directory.exists();
            files::create_private_directory(directory)?;
            files::check_directory(&directory.join(STAGING_PREFIX))?;
            remove_leftovers(directory);
            let mut builder = tempfile::Builder::new();
            builder.prefix(STAGING_PREFIX).permissions(Permissions::from_mode(0o700));
            batch.staging = Some(builder.tempdir_in(directory).map_err(failed(directory))?);
        }
        Ok(batch)
    }

    /// `name` is relative to the batch's directory.
    pub fn add(&mut self, name: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
        let path = self.directory.join(name);
        let changed = !files::holds(&path, bytes, mode);
        if let Some(staged) = self.staged(self.files.len()).filter(|_| changed) {
            write_sparse(&staged, bytes, mode).map_err(failed(&path))?;
        }
        self.files.push(Written { path, changed });
        Ok(())
    }

    fn staged(&self, index: usize) -> Option<PathBuf> {
        Some(self.staging.as_ref()?.path().join(index.to_string()))
    }

    pub fn commit(mut self) -> Result<Vec<Written>, FileError> {
        if self.staging.is_some() {
            gitignore::add(&self.directory);
        }
        let changed = self.files.iter().enumerate().filter(|(_, file)| file.changed);
        let moves =
            Vec::from_iter(changed.filter_map(|(index, file)| Some((self.staged(index)?, &file.path))));
        let mut directories = BTreeSet::new();
        for (_, path) in &moves {
            if directories.insert(directory_of(path)) {
                files::create_private_directory(directory_of(path))?;
                files::check_directory(path)?;
            }
        }
        sync(moves.iter().map(|(staged, _)| staged.as_path()))?;
        moves.iter().try_for_each(|(staged, path)| replace(staged, path))?;
        let parents = Vec::from_iter(
            directories.iter().map(|it| directory_of(it)).filter(|it| it.starts_with(&self.directory)),
        );
        directories.extend(parents);
        sync(directories.into_iter())?;
        self.is_new = false;
        Ok(std::mem::take(&mut self.files))
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.staging = None;
        if self.is_new {
            let _ = fs::remove_dir(&self.directory);
        }
    }
}

/// A killed command leaves its staging directory, which contains secrets.
fn remove_leftovers(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(STAGING_PREFIX) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// A seed disk consists mostly of zeros.
fn write_sparse(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let file = File::create_new(path)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    for (offset, block) in (0..).step_by(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES)) {
        if block != &[0; BLOCK_BYTES][..block.len()] {
            file.write_all_at(block, offset)?;
        }
    }
    file.set_len(bytes.len() as u64)
}

/// A symbolic link is followed, and a directory may be a mount point. Both need a copy instead of a rename.
fn replace(staged: &Path, path: &Path) -> Result<(), FileError> {
    if !path.is_symlink() && fs::rename(staged, path).is_ok() {
        return Ok(());
    }
    let mode = fs::metadata(staged).map_err(failed(path))?.permissions().mode() & 0o777;
    files::write(path, &fs::read(staged).map_err(failed(path))?, mode).map(drop)
}

fn sync<'p>(paths: impl Iterator<Item = &'p Path>) -> Result<(), FileError> {
    let paths = Vec::from_iter(paths);
    let sync_all = |paths: &[&Path]| {
        paths
            .iter()
            .try_for_each(|path| File::open(path).and_then(|file| file.sync_all()).map_err(failed(path)))
    };
    std::thread::scope(|scope| {
        let chunks = paths.chunks(paths.len().div_ceil(SYNC_THREADS).max(1));
        let threads = Vec::from_iter(chunks.map(|chunk| scope.spawn(move || sync_all(chunk))));
        threads.into_iter().try_for_each(|thread| thread.join().expect("syncing does not panic"))
    })
}
