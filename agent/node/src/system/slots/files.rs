//! Provides the file operations that the [`Host`] trait lacks, and stricter variants of some [`Host`] methods.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use host::Host;
use host::error::StepError;

pub fn error(action: &str, path: &Path, error: &io::Error) -> Error {
    StepError::file(action, path, error).into()
}

/// Returns the sorted paths of the files in a directory. Unlike [`Host::list`], this function fails if the directory
/// is missing, so that an unmounted boot partition is not mistaken for an empty partition.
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

/// Returns the file name of `path`, or an empty string if the name is not valid UTF-8. An empty string never matches
/// the name of a file in an update.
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
