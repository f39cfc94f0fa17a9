//! A node's data disks, with the size that only the hypervisor needs.

use schemars::JsonSchema;

use super::placement::LARGEST_DISK_GB;
use model::role::shared::Disk;
use model::text::input::Section;

/// The limit of Proxmox and of virtio disks.
pub const MAX_SERIAL_BYTES: usize = 20;

/// Proxmox has 16 virtio disks, and a SCSI controller of vSphere has 15 units.
const MAX_CREATED: usize = 14;

/// A data disk.
#[derive(Debug, Clone, PartialEq, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct DataDisk {
    #[schemars(flatten)]
    pub disk: Disk,

    /// The size in GiB. With this key, `kindling up` and the scripts of `render --target` create the disk. It needs `serial`.
    #[schemars(range(min = 1, max = LARGEST_DISK_GB), example = 100, extend(
        "x-default" = "none (attach the disk to the VM yourself)", "x-example-with" = { "serial": "data1" }
    ))]
    pub size_gb: Option<u32>,
}

impl DataDisk {
    /// Reads the key `disks`.
    pub fn read_all(node: &mut Section<'_, '_>) -> Vec<Self> {
        let disks = Vec::from_iter(
            Disk::read_all_with(node, read_size).into_iter().map(|(disk, size_gb)| Self { disk, size_gb }),
        );
        if disks.iter().filter_map(Self::to_create).count() > MAX_CREATED {
            node.error(
                "disks",
                format!("Kindling creates at most {MAX_CREATED} data disks for a VM"),
                "remove `size_gb` from the others, and attach them yourself",
            );
        }
        disks
    }

    /// Returns the serial number and the size in GiB if Kindling creates the disk.
    pub fn to_create(&self) -> Option<(&str, u32)> {
        self.disk.serial.as_deref().zip(self.size_gb)
    }
}

fn read_size(s: &mut Section<'_, '_>) -> Option<u32> {
    const SIZE: &str = "specify the disk size in GiB, such as 100";
    const SERIAL: &str = "set `serial` to at most 20 letters, digits, `-` and `_`, such as \"data1\"";
    let size = s.optional("size_gb", SIZE)?;
    if !(1..=LARGEST_DISK_GB).contains(&size) {
        s.error(
            "size_gb",
            format!("{size} is out of range: the size must be between 1 and {LARGEST_DISK_GB} GiB"),
            SIZE,
        );
    }
    // The serial number also becomes part of a file name.
    let is_usable = |it: &String| {
        it.len() <= MAX_SERIAL_BYTES && it.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    if s.has("device") {
        s.error("size_gb", "a disk that Kindling creates is identified by `serial`, not by `device`", SERIAL);
    } else if !s
        .optional::<toml::Value>("serial", SERIAL)
        .and_then(|it| it.as_str().map(str::to_owned))
        .iter()
        .all(is_usable)
    {
        s.error("serial", "a hypervisor cannot give a new disk this serial number", SERIAL);
    }
    Some(size)
}
