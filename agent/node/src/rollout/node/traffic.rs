//! Clients of the API leave this machine before what they use here stops.

use std::time::Duration;

use crate::system::files;
use crate::system::static_pods::stop_component;
use crate::system::systemd::{self, Action};
use crate::system::vip_state::has_vip;
use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::paths::{VIP_LEAVES, unit};
use model::role::NodeSpec;
use model::role::components::Component;

/// The time in which another healthy machine takes the VIP, and the pause between two looks.
const TAKEN: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(100);
/// The time in which an API server answers what it was asked before it ends. It would wait a minute for those who watch.
const ANSWERS: Duration = Duration::from_secs(5);

/// Has another machine take the VIP, if it is here. Until it does this one serves it; then this machine's proxy tells its clients
/// that they have to connect again.
pub fn leave(host: &dyn Host, spec: &NodeSpec) {
    vip_leaves(host, spec);
    if spec.proxy().is_some() {
        change_unit(host, Action::Stop, unit::proxy(spec.endpoint.proxy));
    }
}

/// Runs `work`, which takes this machine's API server or its etcd away, without clients. Proxies lead nobody here by then.
pub fn without(
    host: &dyn Host,
    spec: &NodeSpec,
    work: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    // A proxy beside it leads to the other API servers.
    let leads_here = spec.proxy().is_none();
    if leads_here {
        vip_leaves(host, spec);
    }
    // It ends each connection between two requests. The kubelet starts it again, and then nobody knows it. The only one has no other to
    // lead to, and is needed for what follows.
    let is_alone = spec.control_plane().is_none_or(|role| role.peers.is_empty());
    if !is_alone && let Err(error) = stop_component(host, Component::ApiServer.name(), ANSWERS) {
        log::warn!("{error}");
    }
    let done = work();
    if leads_here && has_peers(spec) {
        if let Err(error) = files::remove(host, VIP_LEAVES) {
            log::warn!("{error}");
        }
        change_unit(host, Action::Start, unit::KEEPALIVED);
    }
    done
}

fn has_peers(spec: &NodeSpec) -> bool {
    spec.vrrp().is_some_and(|vrrp| !vrrp.peers.is_empty())
}

fn vip_leaves(host: &dyn Host, spec: &NodeSpec) {
    if !has_peers(spec) {
        return;
    }
    if let Err(error) = files::write(host, &FileSpec::public(VIP_LEAVES, "this machine is upgraded\n")) {
        log::warn!("{error}");
    }
    let end = host.now() + TAKEN;
    while has_vip() && host.now() < end {
        host.sleep(LOOK);
    }
    if has_vip() {
        // No other one is healthy; one of them takes it all the same.
        change_unit(host, Action::Stop, unit::KEEPALIVED);
    }
}

fn change_unit(host: &dyn Host, action: Action, unit: &str) {
    if let Err(error) = host.run(&systemd::command(action, unit)) {
        log::warn!("{error}");
    }
}
