//! Renders `inventory.json`, from which other tools create the VMs. docs/terraform.md describes the format.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use super::shared::text;
use super::vm::{Target, Vm};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::directory::INVENTORY;
use crate::project::seeds::Output;
use model::role::types::RoleName;

const VERSION: u32 = 1;

#[derive(Serialize)]
struct Entry<'a> {
    role: RoleName,
    pool: Option<&'a str>,
    #[serde(flatten)]
    vm: Vm,
    /// Paths relative to the inventory.
    seed: BTreeMap<&'static str, String>,
}

/// Without `target`, the sizes and networks are those of the cluster file's first hypervisor table.
pub fn inventory(cluster: &Cluster, target: Option<Target>) -> Output {
    let target = target
        .or(cluster.vsphere.as_ref().map(|_| Target::Vsphere))
        .or(cluster.libvirt.as_ref().map(|_| Target::Libvirt))
        .or(cluster.proxmox.as_ref().map(|_| Target::Proxmox));
    let nodes =
        BTreeMap::from_iter(cluster.nodes.iter().map(|node| (&node.name, entry(cluster, node, target))));
    let inventory =
        json!({ "version": VERSION, "cluster": cluster.name, "hypervisor": target, "nodes": nodes });
    text(INVENTORY, format!("{inventory:#}\n"))
}

fn entry<'a>(cluster: &Cluster, node: &'a Node, target: Option<Target>) -> Entry<'a> {
    let files = [
        ("image", "seed.img"),
        ("user_data", "user-data"),
        ("meta_data", "meta-data"),
        ("network_config", "network-config"),
    ];
    Entry {
        role: node.role,
        pool: node.pool.as_deref(),
        vm: Vm::of(cluster, node, target),
        seed: files.map(|(key, file)| (key, format!("{}/{file}", node.name))).into(),
    }
}
