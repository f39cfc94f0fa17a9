//! Describes a node's VM in terms that all hypervisors share.

use serde::Serialize;

use crate::project::cluster_file::placement::{Link, Size};
use crate::project::cluster_file::{Card, Cluster, DataDisk, Node};
use model::role::types::{MacAddress, RoleName};

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    Vsphere,
    Libvirt,
    Proxmox,
}

#[derive(Serialize)]
pub struct Vm {
    /// Includes the cluster's name, because two clusters on one hypervisor may have nodes of the same name.
    #[serde(rename = "vm")]
    pub name: String,
    #[serde(flatten)]
    pub size: Size,
    /// The VMs of a group should run on different hosts.
    pub anti_affinity_group: Option<String>,
    /// The primary interface comes first.
    pub nics: Vec<Nic>,
    pub disks: Vec<VmDisk>,
}

#[derive(Serialize)]
pub struct Nic {
    pub mac: MacAddress,
    /// `None` with DHCP.
    pub address: Option<String>,
    /// `None` for the primary interface if the cluster file leaves its network open.
    pub link: Option<String>,
    pub vlan: Option<u16>,
    pub mtu: Option<u16>,
}

#[derive(Serialize)]
pub struct VmDisk {
    pub serial: String,
    pub size_gb: u32,
    pub mount: String,
    pub vsphere_uuid: String,
}

impl Vm {
    /// Lists only the interfaces and the data disks that must be created with the VM.
    pub fn of(cluster: &Cluster, node: &Node, target: Option<Target>) -> Self {
        let (size, link, vlan) = defaults(cluster, target);
        let (name, subnet) = (format!("{}-{}", cluster.name, node.name), cluster.network.subnet_of(node));
        let primary = Nic {
            mac: node.mac,
            address: node.address.static_ip().map(|_| node.address.to_string()),
            link: subnet.link.clone().or(link),
            vlan: subnet.vlan.or(vlan.filter(|_| subnet.link.is_none())),
            mtu: cluster.network.settings.mtu,
        };
        let nic = |Card { mac, address, keys }: &Card| {
            let address = address.map(|it| it.to_string());
            Some(Nic { mac: *mac, address, link: Some(keys.link.clone()?), vlan: keys.vlan, mtu: keys.mtu })
        };
        let disk = |it: &DataDisk| {
            let (serial, size_gb) = it.to_create()?;
            Some(VmDisk {
                serial: serial.into(),
                size_gb,
                mount: it.disk.mount.clone(),
                vsphere_uuid: it.disk.vsphere_uuid(&name)?,
            })
        };
        Self {
            size: node.size.or(size),
            anti_affinity_group: (node.role != RoleName::Worker)
                .then(|| format!("{}-{}", cluster.name, node.role)),
            nics: [primary].into_iter().chain(node.cards.iter().filter_map(nic)).collect(),
            disks: node.disks.iter().filter_map(disk).collect(),
            name,
        }
    }
}

/// Returns the size, the network and the VLAN that the hypervisor's table specifies.
fn defaults(cluster: &Cluster, target: Option<Target>) -> (Size, Option<String>, Option<u16>) {
    match target {
        None => (Size::default(), None, None),
        Some(Target::Vsphere) => {
            let table = cluster.vsphere.clone().unwrap_or_default();
            (table.size, table.network, None)
        }
        Some(Target::Libvirt) => {
            let table = cluster.libvirt.clone().unwrap_or_default();
            let (Link::Network(name) | Link::Bridge(name)) = table.link;
            (table.size, Some(name), None)
        }
        Some(Target::Proxmox) => {
            let table = cluster.proxmox.clone().unwrap_or_default();
            (table.size, Some(table.bridge), table.vlan)
        }
    }
}
