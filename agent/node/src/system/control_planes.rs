//! Lists the cluster's other control plane nodes, including those that were added after this node's seed was rendered.
//!
//! The API is authoritative ([`current`]). If the API is down, or the caller must not depend on it, the list is the
//! union of the role file and what this node has recorded ([`known`]). That list may include nodes that never joined
//! or were removed, and it lacks a node that joined after the last [`refresh`].
//!
//! The bootstrap vote does not use this module, because all voters must count the same nodes: those in the role file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::api::api_error;
use super::files;
use host::api::admin_client::AdminClient;
use host::api::control_planes as endpoints;
use host::api::etcd::{Etcd, Member};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::KubeError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{CONTROL_PLANES, LEARNED_SERVERS};
use model::role::{NodeSpec, Role};

/// Returns the addresses of the other control plane nodes, according to the API.
///
/// A node counts if it is in the `kindling-endpoints` ConfigMap, or if its Node has the control plane label. A peer
/// from the role file counts as soon as it has a Node, because kubeadm adds the label later.
pub fn current(api: &impl Reader, spec: &NodeSpec) -> Result<Vec<Ipv4Addr>, KubeError> {
    let nodes = api.nodes()?;
    let registered = nodes.iter().filter_map(|node| {
        node.address().filter(|address| node.is_control_plane() || role_file_peers(spec).contains(address))
    });
    let addresses: BTreeSet<Ipv4Addr> = registered.chain(endpoints::list(api)?.into_values()).collect();
    Ok(others(spec, addresses))
}

/// Returns the addresses of the other control plane nodes without contacting the cluster. The role file's come first.
///
/// If the recorded list is unreadable, logs a warning and returns only the role file's peers.
pub fn known(host: &dyn Host, spec: &NodeSpec) -> Vec<Ipv4Addr> {
    try_known(host, spec).unwrap_or_else(|error| {
        log::warn!("{error}; using the control plane nodes in the role file");
        role_file_peers(spec).to_vec()
    })
}

/// Returns [`current`] if the API responds, and [`known`] otherwise.
pub fn current_or_known(host: &dyn Host, spec: &NodeSpec) -> Vec<Ipv4Addr> {
    let Some(role) = spec.control_plane() else { return Vec::new() };
    let client = AdminClient::own_first(host, spec, role).ok();
    client.and_then(|client| current(&client, spec).ok()).unwrap_or_else(|| known(host, spec))
}

/// Records the [`current`] list for [`known`]. Does nothing on other roles, and keeps the previous list on failure.
pub fn refresh(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    let addresses = current(&AdminClient::own_first(host, spec, role)?, spec).map_err(api_error)?;
    let text = serde_json::to_string(&addresses).expect("a list of addresses serializes to JSON");
    files::write(host, &FileSpec::public(CONTROL_PLANES, text)).map(drop)
}

/// Returns the other nodes that may run a member of this node's etcd cluster, without depending on the API.
///
/// With stacked etcd, these are the [`known`] nodes. With external etcd, they are the role file's members. The result
/// also includes the local member's own list, which it serves without quorum. Fails if the recorded list is unreadable.
pub fn etcd_peers(host: &dyn Host, spec: &NodeSpec) -> Result<Vec<Ipv4Addr>, StepError> {
    let (ca, listed) = match &spec.role {
        Role::ControlPlane(role) => (role.pki.etcd_authority(), try_known(host, spec)?),
        Role::Etcd(role) => (role.authority(), role.members.values().copied().collect()),
        Role::Worker(_) | Role::LoadBalancer(_) => return Ok(Vec::new()),
    };
    let members = Etcd::new(host, &ca).ok().and_then(|etcd| etcd.members(spec.address()).ok());
    Ok(others(spec, listed.into_iter().chain(members.iter().flatten().filter_map(Member::address))))
}

fn try_known(host: &dyn Host, spec: &NodeSpec) -> Result<Vec<Ipv4Addr>, StepError> {
    /// The backends that the watcher saves if this node runs a proxy.
    #[derive(Default, Deserialize)]
    struct Backends {
        named: BTreeMap<String, Ipv4Addr>,
    }
    let recorded: Vec<Ipv4Addr> = read_json(host, CONTROL_PLANES)?;
    let Backends { named } = read_json(host, LEARNED_SERVERS)?;
    Ok(others(spec, role_file_peers(spec).iter().copied().chain(recorded).chain(named.into_values())))
}

/// Returns the default value if the file does not exist.
fn read_json<T: DeserializeOwned + Default>(host: &dyn Host, path: &str) -> Result<T, StepError> {
    let Some(text) = read_text(host, path)? else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|error| StepError {
        remedy: "delete the file, which only caches the list of control plane nodes, then retry".into(),
        ..StepError::file("parse", Path::new(path), &io::Error::from(error))
    })
}

fn role_file_peers(spec: &NodeSpec) -> &[Ipv4Addr] {
    spec.control_plane().map_or(&[], |role| role.peers.as_slice())
}

/// Removes duplicates and this node's own address, and keeps the order.
fn others(spec: &NodeSpec, addresses: impl IntoIterator<Item = Ipv4Addr>) -> Vec<Ipv4Addr> {
    let mut seen = BTreeSet::from([spec.address()]);
    addresses.into_iter().filter(|address| seen.insert(*address)).collect()
}
