//! Moves API traffic off this node before its API server, etcd member or API server proxy (HAProxy or nginx) stops.

use std::time::Duration;

use crate::system::files;
use crate::system::systemd::{self, Action};
use crate::system::vip_state::owns_vip;
use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::paths::{VIP_LEAVES, VRRP_WAITS, unit};
use model::role::NodeSpec;

/// How long to wait for another healthy node to take over the VIP.
const VIP_FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
const VIP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Moves the VIP to another node. Then stops this node's API server proxy (HAProxy or nginx), so that the proxy's
/// clients reconnect through another node.
///
/// The proxy keeps serving requests while the VIP moves.
pub fn leave(host: &dyn Host, spec: &NodeSpec) {
    release_vip(host, spec);
    if spec.proxy().is_some() {
        change_unit(host, Action::Stop, unit::proxy(spec.endpoint.proxy));
    }
}

/// Moves API traffic off this node, then runs `work`, which restarts this node's API server or etcd member.
///
/// Before this call, the upgrade coordinator has told all API server proxies (HAProxy or nginx) to stop routing new
/// connections to this node.
pub fn with_traffic_shifted(
    host: &dyn Host,
    spec: &NodeSpec,
    work: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    // If this node runs a proxy, the VIP can stay, because the proxy routes to the other API servers.
    let vip_routes_here = spec.proxy().is_none();
    if vip_routes_here {
        release_vip(host, spec);
    }
    let done = work();
    allow_vip(host);
    done
}

/// Lets this node own the VIP again after [`release_vip`].
pub fn allow_vip(host: &dyn Host) {
    if host::may_exist(host, VIP_LEAVES) {
        if let Err(error) = files::remove(host, VIP_LEAVES) {
            log::warn!("{error}");
        }
        change_unit(host, Action::Start, unit::KEEPALIVED);
    }
}

fn has_vrrp_peers(spec: &NodeSpec) -> bool {
    spec.vrrp().is_some_and(|vrrp| !vrrp.peers.is_empty())
}

pub fn release_vip(host: &dyn Host, spec: &NodeSpec) {
    // A node that its VRRP peers do not list yet has no VIP, and must not start keepalived afterwards.
    if !has_vrrp_peers(spec) || host::may_exist(host, VRRP_WAITS) {
        return;
    }
    if let Err(error) = files::write(host, &FileSpec::public(VIP_LEAVES, "this machine is upgraded\n")) {
        log::warn!("{error}");
        return;
    }
    let end = host.now() + VIP_FAILOVER_TIMEOUT;
    while owns_vip(spec) && host.now() < end {
        host.sleep(VIP_POLL_INTERVAL);
    }
    if owns_vip(spec) {
        // No other node is healthy. Stopping keepalived forces one of them to take the VIP anyway.
        change_unit(host, Action::Stop, unit::KEEPALIVED);
    }
}

fn change_unit(host: &dyn Host, action: Action, unit: &str) {
    if let Err(error) = host.run(&systemd::command(action, unit)) {
        log::warn!("{error}");
    }
}
