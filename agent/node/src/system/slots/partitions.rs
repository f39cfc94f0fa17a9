//! Finds the root partitions and dm-verity partitions on the boot disk.

use serde::Deserialize;

use super::error::{Error, Result};
use super::version;
use host::{Command, Host};

// The GPT partition types of https://uapi-group.org/specifications/specs/discoverable_partitions_specification/.
// The image is baked only for x86-64 and AArch64.
const IS_ARM: bool = cfg!(target_arch = "aarch64");
const ROOT_TYPE: &str =
    if IS_ARM { "b921b045-1df0-41c3-af44-4c6f280d3fae" } else { "4f68bce3-e8cd-4db1-96e7-fbcaf984b709" };
const VERITY_TYPE: &str =
    if IS_ARM { "df3300ce-d69f-4c92-978c-9bfb0f38d820" } else { "2c7357ed-ebd2-46d9-aec1-23d437ec2bf5" };

#[derive(Debug)]
pub struct Partition {
    pub label: String,
    pub uuid: String,
    pub device: String,
}

impl Partition {
    /// Returns the image version in this partition's label, or `None` for an unused partition (label `_empty`).
    pub fn version(&self) -> Option<&str> {
        version::in_name(&self.label, "")
    }
}

/// The root and dm-verity partitions of both A/B slots.
#[derive(Debug)]
pub struct Partitions {
    pub roots: Vec<Partition>,
    verities: Vec<Partition>,
}

/// The devices and the root hash that are needed to open a slot as a dm-verity volume.
#[derive(Debug, PartialEq, Eq)]
pub struct VerityVolume<'a> {
    pub data_device: &'a str,
    pub hash_device: &'a str,
    pub root_hash: String,
}

/// Returns the device path of the disk that holds the running root file system.
pub(super) fn boot_disk(host: &dyn Host) -> Result<String> {
    #[derive(Deserialize)]
    struct Device {
        path: String,
        #[serde(rename = "type")]
        kind: Option<String>,
    }
    #[derive(Deserialize)]
    struct Listing {
        blockdevices: Vec<Device>,
    }
    let lsblk =
        Command::query("lsblk", ["--json", "--list", "--inverse", "--output=PATH,TYPE", "/dev/mapper/root"]);
    let listing: Listing =
        serde_json::from_str(&host.run(&lsblk)?.stdout).map_err(Error::InvalidLsblkOutput)?;
    let disk = listing.blockdevices.into_iter().find(|device| device.kind.as_deref() == Some("disk"));
    Ok(disk.ok_or(Error::NoRootPartitions)?.path)
}

impl Partitions {
    /// Lists the partitions of both A/B slots on the disk that holds the running root file system. Other disks are
    /// ignored, so that their root or dm-verity partitions are not mistaken for this node's slots.
    pub fn of_boot_disk(host: &dyn Host) -> Result<Self> {
        let disk = boot_disk(host)?;
        // partx reads the GPT itself. lsblk reports udev's copy of the labels and UUIDs, which can be outdated after
        // systemd-sysupdate has changed them.
        let partx =
            Command::query("partx", ["--raw", "--noheadings", "--output=NR,TYPE,UUID,NAME", "-", &disk]);
        Self::parse(&disk, &host.run(&partx)?.stdout)
    }

    fn parse(disk: &str, table: &str) -> Result<Self> {
        // The kernel names partitions vda1, but nvme0n1p1.
        let separator = if disk.ends_with(|c: char| c.is_ascii_digit()) { "p" } else { "" };
        let (mut roots, mut verities) = (Vec::new(), Vec::new());
        for row in table.lines() {
            let mut columns = row.split(' ');
            let (Some(number), Some(kind), Some(uuid)) = (columns.next(), columns.next(), columns.next())
            else {
                return Err(Error::InvalidPartxOutput(row.into()));
            };
            let partition = Partition {
                label: columns.next().unwrap_or_default().into(),
                uuid: uuid.into(),
                device: format!("{disk}{separator}{number}"),
            };
            match kind {
                ROOT_TYPE => roots.push(partition),
                VERITY_TYPE => verities.push(partition),
                _ => {}
            }
        }
        if roots.is_empty() {
            return Err(Error::NoRootPartitions);
        }
        Ok(Self { roots, verities })
    }

    /// Returns the dm-verity parameters of the inactive slot. The inactive slot is the slot whose image version differs
    /// from `running`.
    pub fn inactive(&self, running: &str) -> Result<VerityVolume<'_>> {
        let root = self.roots.iter().find(|root| root.version().is_some_and(|version| version != running));
        let root = root.ok_or(Error::EmptySlot)?;
        let verity = self.verities.iter().find(|verity| verity.label == root.label);
        let verity = verity.ok_or_else(|| Error::NoVerityPartition(root.label.clone()))?;
        // The UUIDs of the two partitions are the two halves of the root hash.
        let root_hash = format!("{}{}", root.uuid, verity.uuid).replace('-', "");
        Ok(VerityVolume { data_device: &root.device, hash_device: &verity.device, root_hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the partitions of a disk with version 1 in slot A, and the given labels in slot B.
    fn disk(verity_label: &str, root_label: &str) -> Partitions {
        let table = format!(
            "1 other e-e \n\
             2 {VERITY_TYPE} a-a kindling_1\n\
             3 {ROOT_TYPE} b-b kindling_1\n\
             4 {VERITY_TYPE} c-c {verity_label}\n\
             5 {ROOT_TYPE} d-d {root_label}\n"
        );
        Partitions::parse("/dev/vda", &table).unwrap()
    }

    #[test]
    fn partition_number_is_separated_from_a_disk_number() {
        let disk = Partitions::parse("/dev/nvme0n1", &format!("3 {ROOT_TYPE} a-a kindling_1\n")).unwrap();
        assert_eq!(disk.roots[0].device, "/dev/nvme0n1p3");
    }

    #[test]
    fn root_hash_is_the_root_uuid_followed_by_the_verity_uuid() {
        let disk = disk("kindling_10", "kindling_10");
        let volume = |data_device, hash_device, hash: &str| VerityVolume {
            data_device,
            hash_device,
            root_hash: hash.into(),
        };
        assert_eq!(disk.inactive("1").unwrap(), volume("/dev/vda5", "/dev/vda4", "ddcc"));
        assert_eq!(disk.inactive("10").unwrap(), volume("/dev/vda3", "/dev/vda2", "bbaa"));
    }

    #[test]
    fn empty_or_partly_written_slot_cannot_be_opened() {
        assert!(matches!(disk("_empty", "_empty").inactive("1"), Err(Error::EmptySlot)));
        assert!(matches!(disk("kindling_2", "_empty").inactive("1"), Err(Error::EmptySlot)));
        assert!(matches!(disk("_empty", "kindling_2").inactive("1"), Err(Error::NoVerityPartition(_))));
    }

    #[test]
    fn unexpected_partx_output_is_an_error() {
        assert!(matches!(Partitions::parse("/dev/vda", "1\n"), Err(Error::InvalidPartxOutput(_))));
        assert!(matches!(Partitions::parse("/dev/vda", ""), Err(Error::NoRootPartitions)));
    }
}
