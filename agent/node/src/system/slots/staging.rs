//! Implements the two phases of an update: writing the inactive slot, and creating its boot loader entry.

use std::path::Path;

use super::entries::{self, Entry};
use super::error::{Error, Result};
use super::platform::Platform;
use super::source::Source;
use super::sysupdate::Definitions;
use super::{container_images, files, inactive, version};
use crate::system::files::remove;
use host::{Host, exists};
use model::paths::STAGED;

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Outcome {
    Staged,
    /// The node already runs the update's version, so nothing was changed. Do not call [`arm`] after this outcome: an
    /// earlier call may have staged a different version, and [`arm`] would make the node boot that version.
    AlreadyRunning(String),
}

/// Writes the newest image version available from `source` to the inactive slot, without creating a boot loader
/// entry. The caller must have verified the source ([`Source::verify`]). `report` receives progress messages.
pub fn stage(host: &dyn Host, platform: Platform, source: &Source, report: &dyn Fn(&str)) -> Result<Outcome> {
    if platform.is_counting_boots(host)? {
        return Err(Error::BootNotConfirmed);
    }
    let running = version::running(host)?;
    let system = Definitions::system(host, platform.templates(), source)?;
    let images = Definitions::images(host, source)?;
    let offered =
        system.offered_version(host)?.ok_or_else(|| Error::NoUpdate(source.location().to_owned()))?;
    if offered == running {
        return Ok(Outcome::AlreadyRunning(running));
    }
    // The boot loader starts the highest version, so an older one would replace the rollback image and never boot.
    if !version::is_newer(host, &offered, &running)? {
        return Err(Error::OlderVersion { offered, running });
    }
    // A slot cannot be written while it is mounted or its dm-verity volume is open.
    inactive::unmount(host)?;
    container_images::import(host, &images, report)?;
    empty_inactive_slot(host, platform, &system, &running)?;
    system.run(&["update", &offered])?;
    platform.sync(host)?;
    Ok(Outcome::Staged)
}

/// Empties the inactive slot, and removes the boot loader entries of all versions except `running`.
///
/// Emptying is necessary because the slot may already hold the update's version. systemd-sysupdate would then see that
/// version in the partition label and would not rewrite the slot. In systemd 255, the update would fail. In later
/// systemd releases, the slot would keep its old root file system, even a damaged one.
fn empty_inactive_slot(
    host: &dyn Host,
    platform: Platform,
    system: &Definitions,
    running: &str,
) -> Result<()> {
    let entries = entries::list(&platform.entries_directory(host)?)?;
    let (kept, obsolete): (Vec<Entry>, Vec<Entry>) =
        entries.into_iter().partition(|entry| entry.version == running);
    if kept.is_empty() {
        return Err(Error::NoRunningEntry(running.to_owned()));
    }
    files::recreate_directory(host, Path::new(STAGED))?;
    // The entries are removed first: after a power cut, the boot loader must not start a slot that was overwritten.
    for entry in obsolete {
        remove(host, entry.path)?;
    }
    platform.sync(host)?;
    platform.free_inactive_roots(host, system, running)
}

/// Returns the version that is staged but has no boot loader entry yet, if any. The version is read from the name of
/// the kernel file that [`stage`] saved in [`STAGED`].
pub fn staged_version(host: &dyn Host) -> Result<Option<String>> {
    if !exists(host, STAGED)? {
        return Ok(None);
    }
    let kernels = files::list(Path::new(STAGED))?;
    let versions = kernels.iter().filter_map(|path| version::in_name(files::name(path), ".efi"));
    Ok(versions.max_by(|a, b| version::compare(a, b)).map(str::to_owned))
}

/// Creates the boot loader entry for the staged version, so that the node boots that version next. The node may have
/// rebooted since [`stage`] ran, so this function uses none of the files that [`stage`] left in /run.
pub fn arm(host: &dyn Host, platform: Platform) -> Result<()> {
    let directory = platform.entries_directory(host)?;
    let version = staged_version(host)?.ok_or(Error::NotStaged)?;
    // A previous update to this version may have left an entry with no remaining boot attempts.
    for entry in entries::of_version(&directory, &version)? {
        if entry.tries.is_some() {
            remove(host, entry.path)?;
        }
    }
    Definitions::boot(host, &directory)?.run(&["update"])?;
    // systemd-sysupdate also exits with 0 if it finds nothing to do.
    if entries::of_version(&directory, &version)?.is_empty() {
        return Err(Error::EntryNotCreated(version));
    }
    remove(host, STAGED)?;
    platform.sync(host)
}
