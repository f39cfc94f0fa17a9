//! Adapts a node's pod network to the Node that an etcd restore has brought back.
//!
//! Kubernetes assigns pod CIDRs in the order in which nodes register, so the restored data may assign another CIDR than
//! the node has been using. The bridge CNI plugin then refuses to start any pod until the bridge is recreated
//! (<https://github.com/flannel-io/flannel/issues/1850>). A reboot also resets the routes and the allocated addresses.
//!
//! flanneld publishes the node's VXLAN MAC address in the Node's annotations only when it starts. If the node has been
//! replaced or has registered again since the snapshot, the restored address is wrong, and its pods are unreachable.

use std::time::Duration;

use ipnet::Ipv4Net;

use crate::system::api::as_kubelet;
use crate::system::{files, static_pods, systemd};
use host::api::read::Reader;
use host::error::StepError;
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::POD_CIDR_UNCHECKED;
use model::role::NodeSpec;

const BRIDGE: &str = "cni0";
/// flannel writes the node's pod CIDR to this file at its start. The CNI plugin creates the bridge from that file.
const FLANNEL_SUBNET: &str = "/run/flannel/subnet.env";

/// The name of flanneld's container, and of its namespace.
const FLANNEL: &str = "kube-flannel";
const FLANNEL_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Records that the pod CIDR must be checked. The check must wait until the Node is registered and has a CIDR again.
pub fn schedule_check(host: &dyn Host) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(POD_CIDR_UNCHECKED, "")).map(drop)
}

/// Calls [`adapt`], and reboots the node if that is required. Returns whether the node is rebooting.
pub fn adapt_or_reboot(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    let must_reboot = adapt(host, spec)?;
    if must_reboot {
        host.run(&systemd::reboot())?;
    }
    Ok(must_reboot)
}

/// Runs a scheduled check. Returns `true` if the node must reboot, because it uses another pod CIDR than its Node
/// specifies. Otherwise restarts flanneld. Each restore causes at most one reboot.
pub fn adapt(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    if !exists(host, POD_CIDR_UNCHECKED)? {
        return Ok(false);
    }
    let node = as_kubelet(host, spec).ok().and_then(|api| api.node(spec.name.as_str()).ok());
    let Some(assigned) = node.and_then(|node| node.spec.pod_cidr?.parse::<Ipv4Net>().ok()) else {
        return Ok(false);
    };
    // The bridge's route proves nothing: flanneld replaces it if another Node now has that CIDR.
    let bridge =
        host.run(&Command::query("ip", ["-4", "-oneline", "address", "show", "label", BRIDGE]))?.stdout;
    let flannel = read_text(host, FLANNEL_SUBNET)?.unwrap_or_default();
    let of_flannel = flannel.lines().filter_map(|line| line.strip_prefix("FLANNEL_SUBNET="));
    let used = bridge.split_whitespace().chain(of_flannel).filter_map(|it| it.parse::<Ipv4Net>().ok());
    let stale = used.map(|it| it.addr()).find(|it| !assigned.contains(it));
    if stale.is_none() && !flannel.is_empty() {
        static_pods::stop_in_namespace(host, FLANNEL, FLANNEL, FLANNEL_GRACE_PERIOD)?;
    }
    files::remove(host, POD_CIDR_UNCHECKED)?;
    let Some(stale) = stale else { return Ok(false) };
    log::warn!(
        "the restore changed this node's pod CIDR to {assigned}, but its pod network uses {stale}: rebooting"
    );
    Ok(true)
}
