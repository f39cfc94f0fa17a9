//! Handles the differences between the two kinds of node that have A/B slots: nodes that boot from a disk, and nodes
//! that are nspawn containers.

use std::fs::File;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::error::Result;
use super::partitions::{Partitions, boot_disk};
use super::sysupdate::{Definitions, Templates};
use super::{files, process, version};
use crate::system::files::remove;
use host::{Command, Host, exists};
use model::paths::{COUNTED_IN_CONTAINER, ENTRIES_IN_CONTAINER, ROOTS_IN_CONTAINER};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Platform {
    /// The node boots from a disk. Each slot is a root partition and a dm-verity partition, and systemd-boot selects
    /// the slot to boot.
    Disk,
    /// The node is an nspawn container, with no disk or boot loader. Each update's root file system is stored in a
    /// file. `kindling up`, which runs on the container's host, selects the root file system to boot.
    Container,
}

/// The location of a root file system: a partition on a disk, or an image file in an nspawn container.
#[derive(Debug, Serialize)]
pub struct Root {
    /// The image version of this root file system. `None` for an unused partition.
    pub version: Option<String>,
    pub path: PathBuf,
}

/// Returns the block device that has the slots, or `None` if they are files.
pub fn slot_disk(host: &dyn Host) -> Result<Option<String>> {
    Platform::detect(host)?.disk(host)
}

impl Platform {
    pub fn detect(host: &dyn Host) -> Result<Self> {
        let container =
            process::query(host, &Command::query("systemd-detect-virt", ["--quiet", "--container"]))?;
        Ok(if container.is_some() { Self::Container } else { Self::Disk })
    }

    /// Returns the directory that holds the boot loader entries.
    pub(super) fn entries_directory(self, host: &dyn Host) -> Result<PathBuf> {
        match self {
            Self::Disk => {
                let boot = host.run(&Command::query("bootctl", ["--print-boot-path"]))?.stdout;
                Ok(format!("{}/EFI/Linux", boot.trim_end()).into())
            }
            Self::Container => Ok(ENTRIES_IN_CONTAINER.into()),
        }
    }

    fn disk(self, host: &dyn Host) -> Result<Option<String>> {
        (self == Self::Disk).then(|| boot_disk(host)).transpose()
    }

    /// Flushes the slots, the staged kernel and the boot loader entries. The pods' volumes are left out, because a
    /// network volume can hang.
    pub(super) fn sync(self, host: &dyn Host) -> Result<()> {
        if let Some(disk) = self.disk(host)? {
            let flushed = File::open(&disk).and_then(|file| file.sync_all());
            flushed.map_err(|cause| files::error("flush", disk.as_ref(), &cause))?;
        }
        let entries = self.entries_directory(host)?;
        let sync = Command::new("sync", ["--file-system", "/var", &entries.to_string_lossy()]);
        process::run(&sync.timeout(process::TRANSFER_TIMEOUT))
    }

    /// Whether boot attempts are still being counted for an automatic rollback. Counting stops when a boot of the
    /// running version is marked as good.
    pub(super) fn is_counting_boots(self, host: &dyn Host) -> Result<bool> {
        match self {
            Self::Disk => {
                let status = Command::query("/usr/lib/systemd/systemd-bless-boot", ["status"]);
                Ok(process::query(host, &status)?
                    .is_some_and(|output| output.stdout.trim() == "indeterminate"))
            }
            Self::Container => Ok(exists(host, COUNTED_IN_CONTAINER)?),
        }
    }

    /// Returns the templates to use for writing a slot on this platform. Each template is rendered into a transfer
    /// definition, a configuration file for systemd-sysupdate (sysupdate.d(5)).
    pub(super) fn templates(self) -> &'static [Templates] {
        match self {
            Self::Disk => &[("system", ".conf")],
            Self::Container => &[("container", ".conf"), ("system", "-kernel.conf")],
        }
    }

    /// Lists this node's root file systems: partitions on a disk, or image files in an nspawn container. For a
    /// container, the list omits the original root file system, which is not stored in an image file.
    pub(super) fn roots(self, host: &dyn Host) -> Result<Vec<Root>> {
        let root = |version: Option<&str>, path: &Path| Root {
            version: version.map(str::to_owned),
            path: path.into(),
        };
        Ok(match self {
            Self::Disk => {
                let partitions = Partitions::of_boot_disk(host)?.roots;
                partitions
                    .iter()
                    .map(|partition| root(partition.version(), partition.device.as_ref()))
                    .collect()
            }
            Self::Container => files::list(Path::new(ROOTS_IN_CONTAINER))?
                .iter()
                .map(|path| root(version::in_name(files::name(path), ".root.raw"), path))
                .filter(|root| root.version.is_some())
                .collect(),
        })
    }

    /// Lists the root file systems that hold a version other than `running`.
    pub(super) fn inactive_roots(self, host: &dyn Host, running: &str) -> Result<Vec<Root>> {
        let mut roots = self.roots(host)?;
        roots.retain(|root| root.version.as_ref().is_some_and(|version| version != running));
        Ok(roots)
    }

    /// Whether the root file system of `version` still exists. In an nspawn container the result is always true, so the
    /// caller must first check that `version` has a boot loader entry.
    pub(super) fn has_root(self, host: &dyn Host, version: &str) -> Result<bool> {
        match self {
            Self::Disk => Ok(self.roots(host)?.iter().any(|root| root.version.as_deref() == Some(version))),
            // An entry without an image file refers to the container's original root, which always exists.
            Self::Container => Ok(true),
        }
    }

    /// Discards every root file system except that of the `running` version, to make space for an update.
    pub(super) fn free_inactive_roots(
        self,
        host: &dyn Host,
        system: &Definitions,
        running: &str,
    ) -> Result<()> {
        match self {
            Self::Disk => system.run(&["--instances-max=1", "vacuum"]),
            Self::Container => {
                self.inactive_roots(host, running)?.iter().try_for_each(|root| Ok(remove(host, &root.path)?))
            }
        }
    }
}
