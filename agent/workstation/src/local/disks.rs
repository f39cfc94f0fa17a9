//! Creates and deletes a node's disks. In the node's directory, everything except the data disks belongs to the system
//! disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::UpError;
use super::driver::Driver;
use super::machine::{DATA_DISK_PREFIX, Machine};
use super::state::StateDirectory;

/// The marker file of a complete system disk.
const PREPARED: &str = "prepared";

fn has_system_disk(state_directory: &StateDirectory, name: &str) -> bool {
    state_directory.node(name).join(PREPARED).exists()
}

/// Gives a node that has no complete system disk a new one, and the data disks that it lacks.
pub fn prepare(
    state_directory: &StateDirectory,
    driver: &dyn Driver,
    machine: &Machine,
) -> Result<(), UpError> {
    if has_system_disk(state_directory, &machine.name) {
        return Ok(());
    }
    let directory = state_directory.node(&machine.name);
    delete_system_disk(state_directory, &machine.name)?;
    state_directory.create_directory(&directory)?;
    driver.create_disks(machine, &directory)?;
    state_directory.write_file(&directory.join(PREPARED), b"")
}

/// Deletes the system disk and the logs of a node that is off.
pub fn delete_system_disk(state_directory: &StateDirectory, name: &str) -> Result<(), UpError> {
    let directory = state_directory.node(name);
    // The marker goes first, so that a partly deleted disk never boots.
    remove(&directory.join(PREPARED))?;
    let stays = |path: &Path| is_data_disk(path) || path == state_directory.removal_marker(name);
    entries(&directory)?.iter().filter(|path| !stays(path)).try_for_each(|path| remove(path))
}

/// Deletes the disks of all nodes, which are off.
pub fn delete_all(state_directory: &StateDirectory) -> Result<(), UpError> {
    let (nodes, deleted) = (state_directory.nodes(), state_directory.root().join("deleted"));
    remove(&deleted)?;
    // After the rename, a partly deleted disk never boots.
    if nodes.exists() {
        fs::rename(&nodes, &deleted).map_err(|error| UpError::file("remove", &nodes, &error))?;
    }
    remove(&deleted)
}

pub fn has_data_disk(state_directory: &StateDirectory, name: &str) -> Result<bool, UpError> {
    Ok(entries(&state_directory.node(name))?.iter().any(|path| is_data_disk(path)))
}

fn is_data_disk(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(DATA_DISK_PREFIX))
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>, UpError> {
    let read = || fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>();
    match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(|error| UpError::file("read", directory, &error)),
    }
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> Result<(), UpError> {
    let remove =
        |it: fs::Metadata| if it.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match path.symlink_metadata().and_then(remove) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(UpError::file("remove", path, &error)),
        _ => Ok(()),
    }
}
