//! Uses lsblk to find the root partitions and dm-verity partitions on the boot disk.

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

/// A row of `lsblk --json --list`. A column is null if it does not apply to the device.
#[derive(Deserialize)]
struct Device {
    path: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    partlabel: Option<String>,
    partuuid: Option<String>,
    parttype: Option<String>,
}

fn parse(json: &str) -> Result<Vec<Device>> {
    #[derive(Deserialize)]
    struct Listing {
        blockdevices: Vec<Device>,
    }
    Ok(serde_json::from_str::<Listing>(json).map_err(Error::InvalidLsblkOutput)?.blockdevices)
}

fn lsblk(host: &dyn Host, args: &[&str]) -> Result<Vec<Device>> {
    let command = Command::query("lsblk", ["--json", "--list"].iter().chain(args).copied());
    parse(&host.run(&command)?.stdout)
}

impl Partitions {
    /// Lists the partitions of both A/B slots on the disk that holds the running root file system. Other disks are
    /// ignored, so that their root or dm-verity partitions are not mistaken for this node's slots.
    pub fn of_boot_disk(host: &dyn Host) -> Result<Self> {
        let below_root = lsblk(host, &["--inverse", "--output=PATH,TYPE", "/dev/mapper/root"])?;
        let disk = below_root.iter().find(|device| device.kind.as_deref() == Some("disk"));
        let disk = disk.ok_or(Error::NoRootPartitions)?;
        Self::among(&lsblk(host, &["--output=PARTLABEL,PARTUUID,PATH,PARTTYPE", &disk.path])?)
    }

    fn among(devices: &[Device]) -> Result<Self> {
        let of_type = |wanted: &str| -> Vec<Partition> {
            let matching = devices.iter().filter(|device| device.parttype.as_deref() == Some(wanted));
            matching
                .map(|device| Partition {
                    label: device.partlabel.clone().unwrap_or_default(),
                    uuid: device.partuuid.clone().unwrap_or_default(),
                    device: device.path.clone(),
                })
                .collect()
        };
        let roots = of_type(ROOT_TYPE);
        if roots.is_empty() {
            return Err(Error::NoRootPartitions);
        }
        Ok(Self { roots, verities: of_type(VERITY_TYPE) })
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
        let json = format!(
            r#"{{"blockdevices": [
                {{"partlabel": null, "partuuid": null, "path": "/dev/vda", "parttype": null}},
                {{"partlabel": "kindling_1", "partuuid": "a-a", "path": "/dev/vda2", "parttype": "{VERITY_TYPE}"}},
                {{"partlabel": "kindling_1", "partuuid": "b-b", "path": "/dev/vda3", "parttype": "{ROOT_TYPE}"}},
                {{"partlabel": "{verity_label}", "partuuid": "c-c", "path": "/dev/vda4", "parttype": "{VERITY_TYPE}"}},
                {{"partlabel": "{root_label}", "partuuid": "d-d", "path": "/dev/vda5", "parttype": "{ROOT_TYPE}"}}
            ]}}"#
        );
        Partitions::among(&parse(&json).unwrap()).unwrap()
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
    fn unexpected_lsblk_output_is_an_error() {
        assert!(matches!(parse(""), Err(Error::InvalidLsblkOutput(_))));
        assert!(matches!(Partitions::among(&[]), Err(Error::NoRootPartitions)));
    }
}
