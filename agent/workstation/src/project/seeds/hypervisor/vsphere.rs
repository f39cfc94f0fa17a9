//! guestinfo, as cloud-init's DataSourceVMware reads it: `guestinfo.metadata` with the network inside, and
//! `guestinfo.userdata`, each with its `.encoding`
//! (<https://docs.cloud-init.io/en/latest/reference/datasources/vmware.html>).

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::shared::text;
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
    for node in cluster.nodes.iter().filter(|node| seeds::gets_seed(cluster, node, only)) {
        let (seed, lacks_manifests) = fitting_seed(cluster, secrets, node)?;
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
    Ok(())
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
