//! Reboots a node whose pod CIDR has changed because of an etcd restore.
//!
//! Kubernetes assigns pod CIDRs in the order in which nodes register, so the restored data may assign another CIDR than
//! the node has been using. The bridge CNI plugin then refuses to start any pod until the bridge is recreated
//! (<https://github.com/flannel-io/flannel/issues/1850>). A reboot also resets the routes and the allocated addresses.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::system::api::as_kubelet;
use crate::system::{files, systemd};
use host::api::read::Reader;
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::POD_CIDR_UNCHECKED;
use model::role::NodeSpec;

const BRIDGE: &str = "cni0";
/// flannel writes the node's pod CIDR to this file at its start. The CNI plugin creates the bridge from that file.
const FLANNEL_SUBNET: &str = "/run/flannel/subnet.env";

/// Records that the pod CIDR must be checked. The check must wait until the Node is registered and has a CIDR again.
pub fn schedule_check(host: &dyn Host) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(POD_CIDR_UNCHECKED, "")).map(drop)
}

/// If a check is scheduled and the node uses another pod CIDR than its Node specifies, reboots the node. Returns whether
/// the node is rebooting. Each restore causes at most one reboot.
pub fn reboot_if_changed(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    let must_reboot = has_changed(host, spec)?;
    if must_reboot {
        host.run(&systemd::reboot())?;
    }
    Ok(must_reboot)
}

/// Like [`reboot_if_changed`], but leaves the reboot to the caller.
pub fn has_changed(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    if !exists(host, POD_CIDR_UNCHECKED)? {
        return Ok(false);
    }
    let node = as_kubelet(host, spec).ok().and_then(|api| api.node(spec.name.as_str()).ok());
    let Some(assigned) = node.and_then(|node| node.spec.pod_cidr?.parse::<Ipv4Net>().ok()) else {
        return Ok(false);
    };
    let routes = read_text(host, "/proc/net/route")?.unwrap_or_default();
    let flannel = read_text(host, FLANNEL_SUBNET)?.unwrap_or_default();
    let of_flannel =
        flannel.lines().filter_map(|line| line.strip_prefix("FLANNEL_SUBNET=")?.parse::<Ipv4Net>().ok());
    let stale = routes
        .lines()
        .filter_map(bridge_network)
        .chain(of_flannel.map(|it| it.addr()))
        .find(|it| !assigned.contains(it));
    files::remove(host, POD_CIDR_UNCHECKED)?;
    let Some(stale) = stale else { return Ok(false) };
    log::warn!(
        "the restore changed this node's pod CIDR to {assigned}, but its pod network uses {stale}: rebooting"
    );
    Ok(true)
}

/// Parses a line of /proc/net/route. Returns the destination if the route leads to the pod bridge.
fn bridge_network(line: &str) -> Option<Ipv4Addr> {
    let mut fields = line.split_whitespace();
    let destination = fields.next().filter(|name| *name == BRIDGE).and(fields.next())?;
    Some(u32::from_str_radix(destination, 16).ok()?.to_ne_bytes().into())
}
