//! File operations that [`Host`] lacks, or that must be stricter than its own.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use host::Host;
use host::error::StepError;

pub fn error(action: &str, path: &Path, error: &io::Error) -> Error {
    StepError::file(action, path, error).into()
}

/// The sorted paths of the files in a directory. Unlike [`Host::list`], this fails if the directory is missing: an
/// unmounted boot partition must not look like an empty one.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let read = || -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                paths.push(entry.path());
            }
        }
        paths.sort();
        Ok(paths)
    };
    read().map_err(|cause| error("read", directory, &cause))
}

/// The last component of a path; empty if it is not UTF-8, so that it matches no file of an update.
pub fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Reads a text file that must exist.
pub fn read(host: &dyn Host, path: &Path) -> Result<String> {
    host::read_text(host, path)?.ok_or_else(|| error("read", path, &io::ErrorKind::NotFound.into()))
}

pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(|cause| error("rename", from, &cause))
}

pub fn create_directory(path: &Path) -> Result<()> {
    fs::create_dir_all(path).map_err(|cause| error("create", path, &cause))
}

/// Replaces a directory with an empty one.
pub fn recreate_directory(host: &dyn Host, path: &Path) -> Result<()> {
    crate::system::files::remove(host, path)?;
    create_directory(path)
}
