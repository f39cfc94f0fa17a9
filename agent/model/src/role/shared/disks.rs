//! A node's data disks.

use std::fmt;
use std::path::Path;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::sha256;
use crate::paths::MOUNTS;
use crate::role::types::FileName;
use crate::text::input::Section;

const LONGHORN: &str = "/var/lib/longhorn";
/// Starts the UUID of every virtual disk on vSphere.
const VMWARE_UUID: &str = "6000c29";

/// A data disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema), schemars(deny_unknown_fields))]
pub struct Disk {
    /// The mount point: a directory below /var/mnt, or /var/lib/longhorn.
    #[cfg_attr(feature = "schema", schemars(example = format!("{MOUNTS}/data"), extend("x-example-with" = { "serial": "data1" })))]
    pub mount: String,

    /// The serial number of the disk. Set either this key or `device`.
    #[cfg_attr(feature = "schema", schemars(example = &"data1", extend("x-default" = "none")))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,

    /// A link to the whole disk in /dev/disk/by-path or /dev/disk/by-id. Names such as /dev/sdb are rejected, because
    /// they can change at each boot.
    #[cfg_attr(feature = "schema", schemars(example = &"/dev/disk/by-path/pci-0000:03:00.0-scsi-0:0:1:0", extend("x-default" = "none")))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,

    /// The file system to create on a blank disk. A disk that already has this file system is mounted unchanged.
    #[cfg_attr(feature = "schema", schemars(default, example = &"xfs", extend("x-example-with" = { "serial": "data1" })))]
    pub filesystem: Filesystem,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Filesystem {
    /// ext4, without blocks reserved for root.
    #[default]
    Ext4,
    /// XFS, which needs at least 300 MB.
    Xfs,
}

impl Filesystem {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.serial {
            Some(serial) => write!(f, "the disk with the serial number {serial}"),
            None => write!(f, "the disk {}", self.device.as_deref().unwrap_or_default()),
        }
    }
}

impl Disk {
    /// Reads the key `disks`.
    pub fn read_all(node: &mut Section<'_, '_>) -> Vec<Self> {
        Self::read_all_with(node, |_| ()).into_iter().map(|(disk, ())| disk).collect()
    }

    /// Like [`Self::read_all`]. `more` reads the other keys of each table.
    pub fn read_all_with<T>(
        node: &mut Section<'_, '_>,
        more: impl Fn(&mut Section<'_, '_>) -> T,
    ) -> Vec<(Self, T)> {
        let (mut disks, mut others): (Vec<Self>, Vec<T>) = Default::default();
        for mut s in node.sections("disks") {
            let (disk, other) = (Self::read(&mut s), more(&mut s));
            s.finish();
            let Some(disk) = disk else { continue };
            let is_within = |a: &Self, b: &Self| Path::new(&a.mount).starts_with(&b.mount);
            if let Some(other) = disks.iter().find(|it| is_within(it, &disk) || is_within(&disk, it)) {
                s.error(
                    "mount",
                    format!("overlaps the mount point {}", other.mount),
                    "use a separate directory for each disk",
                );
            }
            if disks.iter().any(|it| (&it.serial, &it.device) == (&disk.serial, &disk.device)) {
                s.error(
                    if disk.serial.is_some() { "serial" } else { "device" },
                    format!("{disk} is listed twice"),
                    "remove one entry",
                );
            }
            disks.push(disk);
            others.push(other);
        }
        disks.into_iter().zip(others).collect()
    }

    /// Whether `reported`, the serial number of a block device, identifies this disk.
    pub fn has_serial(&self, reported: &str) -> bool {
        self.serial.as_deref().is_some_and(|serial| {
            reported == serial
                || (reported.starts_with(VMWARE_UUID) && reported.ends_with(&sha256(serial)[..12]))
        })
    }

    /// Returns the disk's UUID on the vSphere VM `vm`, as 32 hexadecimal digits. A guest sees the UUID as the serial
    /// number, so the last digits encode `serial` for [`Self::has_serial`].
    pub fn vsphere_uuid(&self, vm: &str) -> Option<String> {
        Some(format!("{VMWARE_UUID}{}{}", &sha256(vm)[..13], &sha256(self.serial.as_ref()?)[..12]))
    }

    fn read(s: &mut Section<'_, '_>) -> Option<Self> {
        const MOUNT: &str = "use a directory below /var/mnt, such as /var/mnt/data, or /var/lib/longhorn";
        const SERIAL: &str = "use the serial number that the hypervisor assigns to the disk";
        const DEVICE: &str = "use a link in /dev/disk/by-path or /dev/disk/by-id, or set `serial` instead";
        let serial: Option<String> = s.optional("serial", SERIAL);
        let device: Option<String> = s.optional("device", DEVICE);
        let filesystem = s.optional("filesystem", "use \"ext4\" or \"xfs\"").unwrap_or_default();
        if s.has("serial") == s.has("device") {
            s.error("serial", "a disk needs exactly one of `serial` and `device`", SERIAL);
        } else if serial.as_ref().is_some_and(|it| it.trim().is_empty()) {
            s.error("serial", "the serial number is empty", SERIAL);
        }
        let is_stable = |path: &String| {
            path.rsplit_once('/').is_some_and(|(directory, name)| {
                ["/dev/disk/by-path", "/dev/disk/by-id"].contains(&directory)
                    && name.starts_with(char::is_alphanumeric)
            })
        };
        if !device.iter().all(is_stable) {
            s.error("device", "this name may refer to a different disk at each boot", DEVICE);
        }
        let mount: String = s.required("mount", MOUNT)?;
        let relative = mount.strip_prefix(MOUNTS).and_then(|rest| rest.strip_prefix('/'));
        if mount != LONGHORN
            && !relative.is_some_and(|it| it.split('/').all(|part| part.parse::<FileName>().is_ok()))
        {
            s.error("mount", "a data disk cannot be mounted here", MOUNT);
        }
        Some(Self { mount, serial, device, filesystem })
    }
}
