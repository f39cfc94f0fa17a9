//! One node of a local cluster.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use model::role::types::{MacAddress, RoleName};

/// In a node's directory, the name of a data disk is this prefix and its serial number.
pub const DATA_DISK_PREFIX: &str = "data-";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// A number for names that must be short: the position in the cluster file, or a free one for a node added later.
    pub index: usize,
    pub name: String,
    pub role: RoleName,
    /// `None` for a node that uses DHCP.
    pub address: Option<Ipv4Addr>,
    /// The position of the node's subnet in the plan.
    #[serde(default)]
    pub network: usize,
    pub mac: MacAddress,
    pub interface: String,
    pub cpus: u32,
    pub memory_mb: u32,
    /// The size of the system disk, if the cluster file specifies one for this node.
    #[serde(default)]
    pub disk_gb: Option<u32>,
    /// The interfaces after the primary one.
    #[serde(default)]
    pub nics: Vec<Nic>,
    #[serde(default)]
    pub disks: Vec<Disk>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nic {
    pub mac: MacAddress,
    /// The number of the interface's network among the additional networks.
    pub network: usize,
    pub mtu: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub serial: String,
    pub size_gb: u32,
    pub mount: String,
}

/// Returns the number of additional networks.
pub fn additional_networks(machines: &[Machine]) -> usize {
    machines.iter().flat_map(|it| &it.nics).map(|nic| nic.network + 1).max().unwrap_or(0)
}

impl Machine {
    /// Returns an empty text for a node that uses DHCP.
    pub fn address_text(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }

    pub fn is_kubernetes_node(&self) -> bool {
        self.role.runs_kubelet()
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn machine(index: usize, name: &str, role: RoleName) -> Machine {
        let last = 10 + u8::try_from(index).expect("few machines");
        Machine {
            index,
            name: name.to_owned(),
            role,
            address: Some(Ipv4Addr::new(10, 0, 0, last)),
            network: 0,
            mac: MacAddress([0x52, 0x54, 0, 0, 0, last]),
            interface: "host0".into(),
            cpus: 2,
            memory_mb: 2048,
            disk_gb: None,
            nics: Vec::new(),
            disks: Vec::new(),
        }
    }
}
