//! Describes a local cluster and the directories that it boots from. The plan is stored in the state directory, for
//! `down`, a power cycle and the next `up`.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

use super::machine::{Disk, Machine, Nic};
use super::options::{DEFAULT_CPUS, DEFAULT_DISK_GB};
use super::{DriverName, UpError, UpOptions, memory};
use crate::project::cluster_file::{Card, Cluster, DataDisk, Node, NodeSubnet};
use model::ports;
use model::role::types::{AddressRange, HostOrAddress, RoleName};
use model::text::suggest;

/// The name of a node's interface if the cluster file specifies none.
const INTERFACE: &str = "host0";

/// The format version of the state directory.
const VERSION: u32 = 1;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UpPlan {
    pub version: u32,
    pub cluster: String,
    pub driver: DriverName,
    /// What the nodes boot from: a root file system or a disk image.
    pub image: PathBuf,
    /// Changes with each bake, which invalidates the overlay disks of the previous image.
    pub image_id: String,
    pub seeds: PathBuf,
    /// Changes when the seeds are rendered again.
    pub seeds_id: String,
    pub api: Api,
    pub network: Network,
    /// The subnets after the main one.
    #[serde(default)]
    pub other_networks: Vec<Network>,
    pub disk_gb: u32,
    /// All nodes, in the order of the cluster file.
    pub machines: Vec<Machine>,
}

/// The API's address on the private network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Api {
    pub address: Ipv4Addr,
    pub port: u16,
    /// A name in the API servers' certificates.
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub gateway: Ipv4Addr,
    pub subnet: Ipv4Net,
    pub gateway6: Option<Ipv6Addr>,
    #[serde(default)]
    pub subnets6: BTreeSet<Ipv6Net>,
    pub dhcp_range: Option<AddressRange>,
}

impl UpPlan {
    /// Plans everything except `seeds_id`, and the memory of the nodes that have no size of their own, which
    /// [`UpPlan::assign_memory`] sets.
    pub fn new(cluster: &Cluster, options: &UpOptions, driver: DriverName) -> Result<Self, UpError> {
        if driver == DriverName::Qemu && needs_router(cluster) {
            return Err(UpError::new(
                "the QEMU driver supports only one subnet with static addresses",
                "list only such nodes, or run `kindling up --driver machines` as root; that needs --recreate if the cluster exists",
            ));
        }
        let image = image(&options.image, driver)?;
        let seeds =
            fs::canonicalize(&options.seeds).map_err(|_| UpError::no_seeds(&options.seeds, "admin.conf"))?;
        let machines: Vec<Machine> = cluster
            .nodes
            .iter()
            .enumerate()
            .map(|(index, node)| machine(cluster, options, index, node))
            .collect();
        Ok(Self {
            version: VERSION,
            cluster: cluster.name.to_string(),
            driver,
            image_id: image_id(&image)?,
            image,
            seeds_id: String::new(),
            seeds,
            api: api(cluster),
            network: network(cluster, &cluster.network.subnets[0]),
            other_networks: cluster.network.subnets[1..].iter().map(|it| network(cluster, it)).collect(),
            disk_gb: options.disk_gb,
            machines,
        })
    }

    pub fn networks(&self) -> impl Iterator<Item = &Network> {
        [&self.network].into_iter().chain(&self.other_networks)
    }

    /// See [`memory::assign`].
    pub fn assign_memory(
        &mut self,
        options: &UpOptions,
        emulated_on: Option<u64>,
    ) -> Result<Option<String>, UpError> {
        memory::assign(&mut self.machines, options, emulated_on)
    }

    pub fn find(&self, name: &str) -> Option<&Machine> {
        self.machines.iter().find(|m| m.name == name)
    }

    pub fn machine(&self, name: &str) -> Result<&Machine, UpError> {
        self.find(name).ok_or_else(|| {
            UpError::new(
                format!("the local cluster has no node `{name}`"),
                suggest::choose(name, self.machines.iter().map(|m| m.name.as_str())),
            )
        })
    }
}

/// The flags override a node's own size, so that a workstation can run a cluster file with large VMs.
fn machine(cluster: &Cluster, options: &UpOptions, index: usize, node: &Node) -> Machine {
    let nic = |card: &Card| {
        let (own, mut seen) = (card.keys.network()?, BTreeSet::new());
        let all = cluster.nodes.iter().flat_map(|it| &it.cards).filter_map(|it| it.keys.network());
        let network = all.filter(|it| seen.insert(it.clone())).position(|it| it == own)?;
        Some(Nic { mac: card.mac, network, mtu: card.keys.mtu })
    };
    let disk = |it: &DataDisk| {
        it.to_create().map(|(serial, size_gb)| Disk {
            serial: serial.into(),
            size_gb,
            mount: it.disk.mount.clone(),
        })
    };
    Machine {
        index,
        name: node.name.to_string(),
        role: node.role,
        address: node.address.static_ip(),
        network: cluster
            .network
            .subnets
            .iter()
            .position(|it| it.cidr.net() == node.address.subnet())
            .unwrap_or_default(),
        mac: node.mac,
        interface: cluster.network.settings.interface.clone().unwrap_or_else(|| INTERFACE.to_owned()),
        cpus: node.size.cpus.filter(|_| options.cpus == DEFAULT_CPUS).unwrap_or(options.cpus),
        memory_mb: node.size.memory_mb.unwrap_or(0),
        disk_gb: node.size.disk_gb.filter(|_| options.disk_gb == DEFAULT_DISK_GB),
        nics: node.cards.iter().filter_map(nic).collect(),
        disks: node.disks.iter().filter_map(disk).collect(),
    }
}

fn api(cluster: &Cluster) -> Api {
    // A TLS server name cannot be an IP address. If the endpoint is one, the name is `kubernetes`, which kubeadm puts
    // into every API server's certificate.
    let name = match &cluster.endpoint.host {
        HostOrAddress::Name(name) => name.to_string(),
        HostOrAddress::Address(_) => "kubernetes".to_owned(),
    };
    if let Some(vip) = cluster.endpoint.vip {
        return Api { address: vip, port: cluster.endpoint.port, name };
    }
    let node = cluster.with_role(RoleName::ControlPlane).next().expect("a cluster has a control plane node");
    Api { address: node.address.ip(), port: ports::API_SERVER, name }
}

fn network(cluster: &Cluster, subnet: &NodeSubnet) -> Network {
    let nodes =
        Vec::from_iter(cluster.nodes.iter().filter(|node| node.address.subnet() == subnet.cidr.net()));
    Network {
        gateway: subnet.gateway,
        subnet: subnet.cidr.net(),
        gateway6: subnet.gateway6,
        subnets6: nodes.iter().filter_map(|node| Some(node.address6?.subnet())).collect(),
        dhcp_range: subnet.dhcp_range.filter(|_| nodes.iter().any(|node| node.address.is_dhcp())),
    }
}

/// Whether the cluster needs routing between subnets or a DHCP server, which only the nspawn driver provides.
fn needs_router(cluster: &Cluster) -> bool {
    let main = cluster.network.subnets[0].cidr.net();
    cluster.nodes.iter().any(|node| node.address.is_dhcp() || node.address.subnet() != main)
}

fn image(directory: &Path, driver: DriverName) -> Result<PathBuf, UpError> {
    let (name, probe) = match driver {
        DriverName::Machines => ("tree", "tree/usr/lib/systemd/systemd"),
        DriverName::Qemu => ("kindling.qcow2", "kindling.qcow2"),
    };
    if !directory.join(probe).exists() {
        return Err(UpError::new(
            format!("no baked image found in {}: {probe} is missing", directory.display()),
            "bake the image with `kindling image build`, or pass the image directory with --image",
        ));
    }
    let path = directory.join(name);
    fs::canonicalize(&path).map_err(|error| UpError::file("find", &path, &error))
}

/// Identifies a baked image by its inode, and a file also by its size and time: a bake replaces the whole file or
/// directory.
pub fn image_id(image: &Path) -> Result<String, UpError> {
    let metadata = fs::metadata(image).map_err(|error| UpError::file("read", image, &error))?;
    // A directory's times change whenever an entry is added, so only its inode counts.
    if metadata.is_dir() {
        return Ok(format!("{}:{}", metadata.dev(), metadata.ino()));
    }
    Ok(format!("{}:{}:{}:{}", metadata.dev(), metadata.ino(), metadata.size(), metadata.mtime()))
}

/// The files of a seed that a node boots from.
pub const SEED_FILES: [&str; 3] = ["meta-data", "network-config", "user-data"];

#[cfg(test)]
pub mod tests {
    use model::error::Diagnostic;

    use super::*;
    use crate::local::machine::tests::machine;

    pub fn network(subnet: &str) -> Network {
        let subnet: Ipv4Net = subnet.parse().expect("a subnet");
        let gateway = subnet.hosts().next().expect("an address");
        Network { gateway, subnet, gateway6: None, subnets6: [].into(), dhcp_range: None }
    }

    pub fn plan(machines: Vec<Machine>) -> UpPlan {
        UpPlan {
            version: VERSION,
            cluster: "c".into(),
            driver: DriverName::Machines,
            image: "tree".into(),
            image_id: String::new(),
            seeds: "seeds".into(),
            seeds_id: String::new(),
            api: Api { address: Ipv4Addr::new(10, 0, 0, 100), port: ports::API_SERVER, name: String::new() },
            other_networks: Vec::new(),
            network: network("10.0.0.0/24"),
            disk_gb: 20,
            machines,
        }
    }

    #[test]
    fn an_unknown_machine_is_reported_with_the_one_that_was_meant() {
        let plan =
            plan(vec![machine(0, "cp1", RoleName::ControlPlane), machine(1, "worker1", RoleName::Worker)]);
        assert_eq!(
            plan.machine("wroker1").unwrap_err().with_remedy(),
            "the local cluster has no node `wroker1`\n  remedy: did you mean `worker1`? choose one of cp1, worker1"
        );
    }
}
