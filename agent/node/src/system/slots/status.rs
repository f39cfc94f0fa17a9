//! Reports the contents of both slots and the boot loader's entries.

use std::path::Path;

use serde::Serialize;

use super::entries::{self, Entry};
use super::error::Result;
use super::partitions::Partitions;
use super::platform::{Platform, Root};
use super::process::{self, TOOL_TIMEOUT};
use super::{files, staging, version};
use host::{Command, Host};
use model::paths::{ENTRIES_IN_CONTAINER, ROOTS_IN_CONTAINER};

/// The output of `kindling-slot status --json`.
#[derive(Debug, Serialize)]
pub struct Status {
    /// The version of this JSON schema. It increases if a field is removed or changes its meaning.
    schema_version: u32,
    platform: Platform,
    #[serde(flatten)]
    boot: BootState,
    roots: Vec<Root>,
}

/// The part of the status that can be read without opening the disk, as the sandboxed node API must.
#[derive(Debug, Serialize)]
pub struct BootState {
    pub running: String,
    /// Whether boot attempts are still being counted for an automatic rollback. Counting stops when a boot of the
    /// running version is marked as good. No update can be staged until then.
    pub counting_boots: bool,
    /// The version that has been written to the inactive slot and is waiting for `kindling-slot arm` to create its
    /// boot loader entry.
    pub staged: Option<String>,
    pub entries: Vec<Entry>,
}

impl Status {
    pub fn read(host: &dyn Host, platform: Platform) -> Result<Self> {
        Ok(Self {
            schema_version: 1,
            platform,
            boot: BootState::read(host, platform)?,
            roots: platform.roots(host)?,
        })
    }
}

impl BootState {
    pub fn read(host: &dyn Host, platform: Platform) -> Result<Self> {
        Ok(Self {
            running: version::running(host)?,
            counting_boots: platform.is_counting_boots(host)?,
            staged: staging::staged_version(host)?,
            entries: entries::list(&platform.entries_directory(host)?)?,
        })
    }
}

/// Produces the text output of `kindling-slot status`, calling `line` for each line. On a node that boots from a
/// disk, also runs `bootctl list`, which prints the boot loader entries directly to standard output.
pub fn list(host: &dyn Host, platform: Platform, line: &dyn Fn(&str)) -> Result<()> {
    line(&format!("running: {}{}", version::PREFIX, version::running(host)?));
    match platform {
        Platform::Disk => {
            for root in Partitions::of_boot_disk(host)?.roots {
                line(&format!("{} {} {}", root.label, root.uuid, root.device));
            }
            process::run(&Command::query("bootctl", ["list", "--no-pager"]).timeout(TOOL_TIMEOUT))
        }
        Platform::Container => {
            for directory in [ENTRIES_IN_CONTAINER, ROOTS_IN_CONTAINER] {
                files::list(Path::new(directory))?.iter().for_each(|path| line(&path.to_string_lossy()));
            }
            Ok(())
        }
    }
}
