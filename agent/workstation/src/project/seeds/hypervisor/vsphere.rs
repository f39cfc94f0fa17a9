//! guestinfo, as cloud-init's DataSourceVMware reads it: `guestinfo.metadata` with the network inside, and
//! `guestinfo.userdata`, each with its `.encoding`
//! (<https://docs.cloud-init.io/en/latest/reference/datasources/vmware.html>).

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::shared::{is_listed, table, text};
use super::vm::{Target, Vm};
use crate::console;
use crate::project::cluster_file::placement::Size;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use crate::project::seeds::seed::Seed;
use crate::project::seeds::{self, Output, RenderError};
use model::role::manifest::gzip;
use model::text::shell::quoted;

/// The largest message that open-vm-tools accepts (GUESTMSG_MAX_IN_SIZE), minus its command and key.
const MAX_VALUE_BYTES: usize = 64 * 1024 - 128;

pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    mut consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    consume(text("vsphere/deploy.sh", include_str!("deploy.sh")))?;
    let mut vms = Vec::new();
    for node in cluster.nodes.iter().filter(|node| is_listed(cluster, node, only)) {
        let (seed, lacks_manifests) = fitting_seed(cluster, secrets, node)?;
        vms.push((node, Vm::of(cluster, node, Some(Target::Vsphere)), seed.instance_id.clone()));
        if only.is_some_and(|name| node.name.as_str() != name) {
            continue;
        }
        if lacks_manifests {
            console::warn(format!(
                "the manifests do not fit into the guestinfo of {0}; after that node has booted, run `kindling apply --direct {0}`",
                node.name
            ));
        }
        for (key, value) in guestinfo(node, &seed)? {
            consume(text(format!("vsphere/{}/{key}", node.name), value))?;
        }
    }
    consume(text("vsphere/settings", settings(cluster, &vms)))
}

/// Returns the guestinfo keys that carry the seed, with their values.
pub fn guestinfo(node: &Node, seed: &Seed) -> Result<Vec<(String, String)>, RenderError> {
    let mut values = Vec::new();
    for (key, value) in [("metadata", metadata(seed)), ("userdata", seed.user_data.expose().to_owned())] {
        let (encoding, value) = encode(&value);
        if value.len() > MAX_VALUE_BYTES {
            return Err(RenderError::TooLong { node: node.name.clone(), key, length: value.len() });
        }
        values.push((format!("guestinfo.{key}.encoding"), encoding.into()));
        values.push((format!("guestinfo.{key}"), value));
    }
    Ok(values)
}

/// Returns the name of the encoding, and the encoded text. It is compressed only if necessary, so that it is easy to inspect.
fn encode(text: &str) -> (&'static str, String) {
    let plain = STANDARD.encode(text);
    if plain.len() <= MAX_VALUE_BYTES {
        return ("base64", plain);
    }
    ("gzip+base64", STANDARD.encode(gzip(text)))
}

/// Returns the node's seed, and whether the manifests had to be left out. The node API can deliver them later.
pub fn fitting_seed(cluster: &Cluster, secrets: &Secrets, node: &Node) -> Result<(Seed, bool), RenderError> {
    let (mut role, api) =
        (seeds::role_file(cluster, secrets, node), seeds::node_api::config(cluster, secrets, node)?);
    let seed = Seed::new(cluster, node, &role, api.as_ref());
    if api.is_none()
        || role.setup.manifests.is_empty()
        || encode(seed.user_data.expose()).1.len() <= MAX_VALUE_BYTES
    {
        return Ok((seed, false));
    }
    role.setup.manifests.clear();
    Ok((Seed::new(cluster, node, &role, api.as_ref()), true))
}

/// The metadata with the network in it, because guestinfo has no `network-config`.
fn metadata(seed: &Seed) -> String {
    let mut text = seed.meta_data.clone() + "network:\n";
    for line in seed.network_config.lines() {
        writeln!(text, "  {line}").expect("writing to a String cannot fail");
    }
    text
}

/// The settings that `deploy.sh` reads, without secrets. Each VM comes with the instance ID of its seed.
fn settings(cluster: &Cluster, vms: &[(&Node, Vm, String)]) -> String {
    let mut text = String::from("# Written by `kindling render --target vsphere`, read by deploy.sh.\n");
    let placement = cluster.vsphere.clone().unwrap_or_default();
    let mut line = |key: &str, value: &str| {
        writeln!(text, "{key}={value}").expect("writing to a String cannot fail");
    };
    line("cluster", &quoted(cluster.name.as_str()));
    for (variable, value) in [
        ("GOVC_DATACENTER", &placement.datacenter),
        ("GOVC_DATASTORE", &placement.datastore),
        ("GOVC_FOLDER", &placement.folder),
        ("GOVC_RESOURCE_POOL", &placement.resource_pool),
        ("GOVC_NETWORK", &placement.network),
    ] {
        if let Some(value) = value {
            line(&format!("export {variable}"), &quoted(value));
        }
    }
    let (mut nodes, mut nics, mut disks) = (Vec::new(), Vec::new(), Vec::new());
    for (Node { name: node, .. }, vm, instance) in vms {
        let Size { cpus, memory_mb, disk_gb } = vm.size;
        nodes.push(format!("{node} {} {instance} {cpus} {memory_mb} {disk_gb}", vm.name));
        nics.extend(vm.nics.iter().map(|it| {
            format!("{node} {} {}", it.mac, it.link.as_deref().unwrap_or_default()).trim_end().into()
        }));
        disks.extend(
            vm.disks.iter().map(|it| format!("{node} {} {} {}", it.serial, it.size_gb, it.vsphere_uuid)),
        );
    }
    let groups = cluster
        .nodes
        .iter()
        .map(|node| Vm::of(cluster, node, None))
        .filter_map(|vm| Some(format!("{} {}", vm.anti_affinity_group?, vm.name)));
    text + &table("nodes", "node, VM, instance-id, vCPUs, MiB of memory, GiB of the system disk", nodes)
        + &table("nics", "node, MAC address, optional port group", nics)
        + &table("disks", "node, serial number, GiB, UUID", disks)
        + &table("groups", "anti-affinity rule, VM", groups)
}
