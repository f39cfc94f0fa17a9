//! guestinfo, as cloud-init's DataSourceVMware reads it: `guestinfo.metadata` with the network inside, and
//! `guestinfo.userdata`, each with its `.encoding`
//! (<https://docs.cloud-init.io/en/latest/reference/datasources/vmware.html>).

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::shared::{machine, quoted, text};
use crate::console;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use crate::project::seeds::seed::Seed;
use crate::project::seeds::{self, Output, RenderError};
use model::role::manifest::gzip;

/// The largest message that open-vm-tools accepts (GUESTMSG_MAX_IN_SIZE), minus its command and key.
const MAX_VALUE_BYTES: usize = 64 * 1024 - 128;

pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    mut consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    consume(text("vsphere/deploy.sh", include_str!("deploy.sh")))?;
    let mut list = String::new();
    for node in &cluster.nodes {
        let (seed, lacks_manifests) = fitting_seed(cluster, secrets, node)?;
        let link =
            cluster.network.subnet_of(node).link.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
        writeln!(
            list,
            "{} {} {} {}{link}",
            node.name,
            machine(cluster, &node.name),
            node.mac,
            seed.instance_id
        )
        .expect("writing to a String cannot fail");
        if only.is_some_and(|name| node.name.as_str() != name) {
            continue;
        }
        if lacks_manifests {
            console::warn(format!(
                "the manifests do not fit into the guestinfo of {0}; after that node has booted, run `kindling apply --direct {0}`",
                node.name
            ));
        }
        for (key, value) in [("metadata", metadata(&seed)), ("userdata", seed.user_data.expose().to_owned())]
        {
            let (encoding, value) = encode(&value);
            if value.len() > MAX_VALUE_BYTES {
                return Err(RenderError::TooLong { node: node.name.clone(), key, length: value.len() });
            }
            let path = format!("vsphere/{}/guestinfo.{key}", node.name);
            consume(text(path.clone() + ".encoding", encoding))?;
            consume(text(path, value))?;
        }
    }
    consume(text("vsphere/settings", settings(cluster, &list)))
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
fn fitting_seed(cluster: &Cluster, secrets: &Secrets, node: &Node) -> Result<(Seed, bool), RenderError> {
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

/// The settings that `deploy.sh` reads, without secrets.
fn settings(cluster: &Cluster, nodes: &str) -> String {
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
    line("cpus", &placement.size.cpus.to_string());
    line("memory_mb", &placement.size.memory_mb.to_string());
    line("disk_gb", &placement.size.disk_gb.to_string());
    line("# node, VM, MAC address, instance-id, optional port group\nnodes", &quoted(nodes.trim_end()));
    text
}
