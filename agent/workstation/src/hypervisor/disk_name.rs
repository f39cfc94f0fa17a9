//! The file name of a data disk. Disks have no metadata, so the name is their mark.

use super::mark::ClusterId;

/// A node name has no underscore, and a serial number has no dot.
#[derive(Debug, PartialEq, Eq)]
pub struct DiskName {
    pub cluster: ClusterId,
    pub node: String,
    pub serial: String,
}

impl DiskName {
    pub fn new(cluster: &ClusterId, node: &str, serial: &str) -> Self {
        Self { cluster: cluster.clone(), node: node.into(), serial: serial.into() }
    }

    /// `.data` distinguishes a VMDK from the files that vSphere keeps beside it, such as `NAME-flat.vmdk`.
    pub fn file(&self, extension: &str) -> String {
        format!("kindling-{}_{}_{}.data.{extension}", self.cluster, self.node, self.serial)
    }

    pub fn parse(file: &str, extension: &str) -> Option<Self> {
        let stem = file.strip_prefix("kindling-")?.strip_suffix(extension)?.strip_suffix(".data.")?;
        let (cluster, rest) = stem.split_once('_')?;
        let (node, serial) = rest.split_once('_')?;
        Some(Self::new(&cluster.parse().ok()?, node, serial))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_parsed_but_not_its_companion_files() {
        let name = DiskName::new(&"0123456789ab".parse().unwrap(), "w1.example.org", "a_b-flat");
        let file = name.file("vmdk");
        assert_eq!(DiskName::parse(&file, "vmdk"), Some(name));
        for suffix in ["-flat.vmdk", "-ctk.vmdk", "-000001.vmdk", ".vmdk.new"] {
            assert_eq!(DiskName::parse(&file.replace(".vmdk", suffix), "vmdk"), None);
        }
    }
}
