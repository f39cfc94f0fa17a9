//! Deals with the nodes that leave a local cluster.
//!
//! Only `kindling node remove` knows that a system disk is no longer needed, so it marks the node. A node that is merely
//! missing from the cluster file keeps all of its disks, and no node loses a data disk.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::screen::Screen;
use super::state::StateDirectory;
use super::{UpError, disks, process};
use host::poll::Poller;

/// `node remove` does not wait for the shutdown that it has requested.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// Records that `kindling node remove` has taken a node out of the cluster in the state directory `state`.
pub fn note_removal(state: &Path, name: &str) -> Result<(), UpError> {
    match StateDirectory::open(state)? {
        Some(it) if it.node(name).exists() => it.write_file(&it.removal_marker(name), b""),
        _ => Ok(()),
    }
}

/// Fails if the node runs, unless it has been removed and is therefore shutting down.
pub fn check_may_leave(state_directory: &StateDirectory, name: &str) -> Result<(), UpError> {
    if state_directory.is_removed(name) || !process::is_on(state_directory, name) {
        return Ok(());
    }
    Err(UpError::new(
        format!("{name} is running, but the cluster file does not list it"),
        format!(
            "list the node again, and run `kindling node remove {name}` before you delete its line. To keep its disks instead, run `kindling power off {name}`"
        ),
    ))
}

/// Waits until a node that leaves is off.
pub fn wait_until_off(
    state_directory: &StateDirectory,
    name: &str,
    screen: &mut Screen,
) -> Result<(), UpError> {
    check_may_leave(state_directory, name)?;
    let is_off = || !process::is_on(state_directory, name);
    if !is_off() {
        screen.say(&format!("{name}: waiting for the removed node to shut down"));
    }
    if Poller::new(SHUTDOWN_TIMEOUT, Duration::from_millis(500)).until(is_off) {
        return Ok(());
    }
    Err(UpError::new(
        format!("{name} has been removed from the cluster, but it is still running"),
        format!("run `kindling power off {name}`, then repeat this command"),
    ))
}

/// Deletes the system disk of a node that has been removed, and describes what is left.
pub fn release_disks(
    state_directory: &StateDirectory,
    name: &str,
    is_listed: bool,
) -> Result<String, UpError> {
    let directory = state_directory.node(name);
    if !state_directory.is_removed(name) {
        return Ok(format!(
            "{name}: not in the cluster file; its disks stay in {}, and it boots from them if it is listed again",
            directory.display()
        ));
    }
    disks::delete_system_disk(state_directory, name)?;
    let has_data = disks::has_data_disk(state_directory, name)?;
    if !has_data && !is_listed {
        fs::remove_dir_all(&directory).map_err(|error| UpError::file("remove", &directory, &error))?;
    }
    let kept = has_data.then(|| format!("; its data disks stay in {}", directory.display()));
    Ok(format!("{name}: deleted the system disk of the removed node{}", kept.unwrap_or_default()))
}
