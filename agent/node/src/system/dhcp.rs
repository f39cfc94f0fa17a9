//! Passes the current address of a worker that uses DHCP to the kubelet and to flannel.
//!
//! The kubelet cannot detect the address itself: without `--node-ip`, it reports only one address family.

use std::collections::BTreeMap;

use super::api::as_kubelet;
use super::{events, files, systemd};
use host::api::objects::Patch;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::retry::Reason;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::KUBEADM_FLAGS;
use model::role::NodeSpec;

const FLANNEL_ADDRESS: &str = "flannel.alpha.coreos.com/public-ip";
const FLANNEL_BACKENDS: [&str; 2] =
    ["flannel.alpha.coreos.com/backend-data", "flannel.alpha.coreos.com/backend-v6-data"];
/// The Node annotation with the address that [`announce_to_flannel`] has last announced.
const ANNOUNCED: &str = "kindling/announced-address";

pub const NO_LEASE_REMEDY: &str = "check the DHCP server, that the VM is connected to that subnet, and that its MAC address matches the seed's network-config";

pub fn no_lease(spec: &NodeSpec) -> String {
    format!("this node has no DHCP lease in {}", spec.network.address.subnet())
}

/// Returns the kubelet's flags with the current address, or `None` if they already have it.
fn updated_flags(host: &dyn Host, spec: &NodeSpec) -> Result<Option<FileSpec>, StepError> {
    let text = read_text(host, KUBEADM_FLAGS)?.unwrap_or_default();
    let wanted = format!("--node-ip={}", spec.node_ips());
    let outdated = text.split([' ', '"']).find(|flag| flag.starts_with("--node-ip=") && *flag != wanted);
    Ok(outdated.map(|flag| FileSpec::public(KUBEADM_FLAGS, text.replace(flag, &wanted))))
}

/// Runs before each start of a DHCP worker's kubelet. Fails without a lease, so that systemd retries the start.
pub fn update_kubelet_flags(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if spec.lease.is_none() {
        return Err(StepError::transient(no_lease(spec), NO_LEASE_REMEDY));
    }
    updated_flags(host, spec)?.map_or(Ok(()), |file| files::write(host, &file).map(drop))
}

/// Reboots the node if its address has changed since the kubelet started. Returns whether the node is rebooting.
///
/// The Node would stay Ready, although the pod network and the pods in the host's network use the previous address.
pub fn reboot_if_changed(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    let Some(address) = spec.lease else { return Ok(false) };
    let Some(file) = updated_flags(host, spec)? else { return Ok(false) };
    // Writing the file first limits each change to one reboot, even if the kubelet cannot start.
    files::write(host, &file)?;
    let message = format!("the DHCP address has changed to {address}: rebooting");
    log::warn!("{message}");
    events::record(host, spec, "AddressChanged", &message);
    host.run(&systemd::reboot())?;
    Ok(true)
}

/// Makes flannel on the other nodes of a dual-stack cluster use this node's current address.
///
/// flanneld ignores an update of a Node unless the annotations of both address families change (`handleUpdateLeaseEvent`
/// in v0.28.10). A leading space changes their JSON text, but not its meaning.
pub fn announce_to_flannel(host: &dyn Host, spec: &NodeSpec) -> Result<(), Reason> {
    let Some(address) = spec.network.address6.and(spec.lease).map(|it| it.to_string()) else { return Ok(()) };
    let api = as_kubelet(host, spec)?;
    let annotations = api.node(spec.name.as_str())?.metadata.annotations;
    if annotations.get(FLANNEL_ADDRESS) != Some(&address) || annotations.get(ANNOUNCED) == Some(&address) {
        return Ok(());
    }
    let padded =
        FLANNEL_BACKENDS.into_iter().filter_map(|key| Some((key, format!(" {}", annotations.get(key)?))));
    let changes = padded.chain([(ANNOUNCED, address)]).map(|(key, value)| (key.to_owned(), Some(value)));
    Ok(api.patch_node_metadata(spec.name.as_str(), &Patch::annotations(BTreeMap::from_iter(changes)))?)
}
