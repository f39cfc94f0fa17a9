//! Lists the cluster's other control plane nodes, including nodes added after this node's seed was rendered.
//!
//! There are two sources:
//! - [`current`] queries the Kubernetes API, which is authoritative.
//! - [`known`] reads the role file and the addresses that [`refresh`] saved on disk. Use [`known`] if the API is down,
//!   or if the caller must not depend on the API. The result may include nodes that never joined or were removed, and
//!   may lack a node that joined after the last [`refresh`].
//!
//! During cluster bootstrap, the control plane nodes elect the node that runs `kubeadm init`. That election uses only
//! the role file, not this module, because all control plane nodes must use the same list of nodes.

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
/// A node is included if any of these is true:
/// - The `kindling-endpoints` ConfigMap lists the node.
/// - Its Node object has the control plane label.
/// - Its Node object exists, and the role file lists the node as a control plane peer. This covers a joining node that
///   kubeadm has not labelled yet.
pub fn current(api: &impl Reader, spec: &NodeSpec) -> Result<Vec<Ipv4Addr>, KubeError> {
    let nodes = api.nodes()?;
    let registered = nodes.iter().filter_map(|node| {
        node.address().filter(|address| node.is_control_plane() || role_file_peers(spec).contains(address))
    });
    let addresses: BTreeSet<Ipv4Addr> = registered.chain(endpoints::list(api)?.into_values()).collect();
    Ok(others(spec, addresses))
}

/// Returns the addresses of the other control plane nodes without contacting the cluster. The addresses in the role
/// file come first. They are followed by the addresses that earlier API queries saved in [`CONTROL_PLANES`] and
/// [`LEARNED_SERVERS`].
///
/// If either of those two files is unreadable, logs a warning and returns only the addresses in the role file.
pub fn known(host: &dyn Host, spec: &NodeSpec) -> Vec<Ipv4Addr> {
    try_known(host, spec).unwrap_or_else(|error| {
        log::warn!("{error}; using only the control plane nodes that the role file lists");
        role_file_peers(spec).to_vec()
    })
}

/// Queries the Kubernetes API for the addresses of the other control plane nodes, and saves them in [`CONTROL_PLANES`]
/// for [`known`] to read. If the query fails, that file is not changed.
///
/// Does nothing if this node is not a control plane node.
pub fn refresh(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    let addresses = current(&AdminClient::own_first(host, spec, role)?, spec).map_err(api_error)?;
    let text = serde_json::to_string(&addresses).expect("a list of addresses should serialize to JSON");
    files::write(host, &FileSpec::public(CONTROL_PLANES, text)).map(drop)
}

/// Returns the addresses of the other nodes that may run a member of this node's etcd cluster. Does not use the
/// Kubernetes API.
///
/// The result combines:
/// - with stacked etcd, the control plane nodes in the role file, and the control plane addresses that earlier API
///   queries saved on disk;
/// - with external etcd, the etcd members in the role file;
/// - in both cases, the member list from the local etcd member, which responds even without quorum.
///
/// Fails if a file of saved addresses ([`CONTROL_PLANES`] or [`LEARNED_SERVERS`]) is unreadable.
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
    /// The content of [`LEARNED_SERVERS`]: the addresses of API servers, keyed by node name. The file exists only if
    /// this node runs an API server proxy (HAProxy or nginx).
    #[derive(Default, Deserialize)]
    struct Backends {
        named: BTreeMap<String, Ipv4Addr>,
    }
    let recorded: Vec<Ipv4Addr> = read_json(host, CONTROL_PLANES)?;
    let Backends { named } = read_json(host, LEARNED_SERVERS)?;
    Ok(others(spec, role_file_peers(spec).iter().copied().chain(recorded).chain(named.into_values())))
}

/// Parses the JSON file at `path`. Returns the default value of `T` if the file does not exist.
fn read_json<T: DeserializeOwned + Default>(host: &dyn Host, path: &str) -> Result<T, StepError> {
    let Some(text) = read_text(host, path)? else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|error| StepError {
        remedy: "run `kindling node dmesg NODE` to check for disk errors. The file is only a cache of control plane addresses. To restore etcd, use another control plane node. If the error persists while the other nodes have quorum, replace this node's disk with a fresh copy of the image, and boot the node with a seed from `kindling render --node NODE`".into(),
        ..StepError::file("parse", Path::new(path), &io::Error::from(error))
    })
}

fn role_file_peers(spec: &NodeSpec) -> &[Ipv4Addr] {
    spec.control_plane().map_or(&[], |role| role.peers.as_slice())
}

/// Returns `addresses` in their original order, without duplicates and without this node's own address.
fn others(spec: &NodeSpec, addresses: impl IntoIterator<Item = Ipv4Addr>) -> Vec<Ipv4Addr> {
    let mut seen = BTreeSet::from([spec.address()]);
    addresses.into_iter().filter(|address| seen.insert(*address)).collect()
}
