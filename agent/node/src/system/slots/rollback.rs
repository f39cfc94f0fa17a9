//! Rolls back to the version in the inactive slot.

use super::error::{Error, Result};
use super::platform::Platform;
use super::{entries, files, version};
use host::Host;

/// Fails unless `version` has both a boot loader entry and a root file system.
pub fn check_available(host: &dyn Host, platform: Platform, version: &str) -> Result<()> {
    if entries::of_version(&platform.entries_directory(host)?, version)?.is_empty() {
        return Err(Error::NoEntry(version.to_owned()));
    }
    if !platform.has_root(host, version)? {
        return Err(Error::NotInSlot(version.to_owned()));
    }
    Ok(())
}

/// Makes the node boot `version` next. To do so, sets the running version's remaining boot attempts to zero, so that
/// the boot loader skips the running version. Does nothing if `version` is already running.
pub fn roll_back(host: &dyn Host, platform: Platform, version: &str) -> Result<()> {
    let running = version::running(host)?;
    if running == version {
        return Ok(());
    }
    check_available(host, platform, version)?;
    let entries = entries::of_version(&platform.entries_directory(host)?, &running)?;
    if entries.is_empty() {
        return Err(Error::NoRunningEntry(running));
    }
    for entry in entries {
        files::rename(&entry.path, &entry.exhausted_path())?;
    }
    platform.sync(host)
}
