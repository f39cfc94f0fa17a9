//! Reads the upgrade state from the cluster, and waits for changes.

use std::ops::ControlFlow;
use std::time::Duration;

use serde::Deserialize;

use crate::system::api::kubelet;
use crate::system::{control_planes, files};
use host::api::admin_client::AdminClient;
use host::api::endpoint::endpoint_servers;
use host::api::objects::Node;
use host::api::paths;
use host::api::upgrade::{UpgradeState, read_as_node, read_public};
use host::kube::{Credentials, KubeError, Server};
use host::retry::Reason;
use host::{Host, exists};
use model::paths::ROLLOUT_WAKE;
use model::ports::API_SERVER;
use model::role::NodeSpec;
use model::upgrade::Phase;

/// The interval between polls of the cluster during an upgrade. Workers watch their Node instead of polling.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The mean duration of a worker's watch. The worker reads the upgrade state again after each watch.
const WATCH_SECS: f64 = 60.0;
/// The mean delay before a worker retries after a failed request.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long an idle node polls for a new upgrade. This is the period of kindling-upgrade.timer.
const START_WAIT: Duration = Duration::from_secs(60);
const START_POLL_INTERVAL: Duration = Duration::from_secs(5);
const WAKE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Returns an API client with the kubelet's credentials, or an anonymous client on a host without a kubelet.
///
/// A control plane node falls back to the other API servers, so that a rollback reaches it if its own has failed.
pub fn client<'a>(host: &'a dyn Host, spec: &NodeSpec) -> Result<AdminClient<'a>, Reason> {
    if spec.kubernetes().is_none() {
        return Ok(AdminClient::with(host, endpoint_servers(host, spec)?, Credentials::Anonymous));
    }
    let (server, credentials) = kubelet(host, spec)?;
    let mut servers = vec![server];
    if spec.control_plane().is_some() {
        servers.extend(endpoint_servers(host, spec).unwrap_or_default());
        let others = control_planes::known(host, spec).into_iter();
        servers.extend(others.map(|address| Server::at(&spec.ca, address, API_SERVER)));
    }
    Ok(AdminClient::with(host, servers, credentials))
}

/// Reads the upgrade state. Returns `None` if there is no upgrade or if the request fails.
pub fn upgrade_state(host: &dyn Host, spec: &NodeSpec) -> Option<UpgradeState> {
    read(&client(host, spec).ok()?, spec).unwrap_or_else(|error| {
        if !matches!(error, KubeError::Unreachable { .. }) {
            log::warn!("{error}");
        }
        None
    })
}

fn read(api: &AdminClient<'_>, spec: &NodeSpec) -> Result<Option<UpgradeState>, KubeError> {
    if spec.kubernetes().is_some() { read_as_node(api) } else { read_public(api) }
}

/// Sleeps for `duration`, or until the node API reports that an operator has started a rollout. Returns
/// whether it has.
pub fn sleep_until_woken(host: &dyn Host, duration: Duration) -> bool {
    let deadline = host.now() + duration;
    while host.now() < deadline {
        if exists(host, ROLLOUT_WAKE).unwrap_or(false) && files::remove(host, ROLLOUT_WAKE).is_ok() {
            return true;
        }
        host.sleep(WAKE_CHECK_INTERVAL);
    }
    false
}

/// Waits for an upgrade to start or resume. Returns `false` after [`START_WAIT`], or as soon as a request fails.
pub fn wait_for_start(host: &dyn Host, spec: &NodeSpec) -> bool {
    let (Ok(api), deadline) = (client(host, spec), host.now() + START_WAIT) else { return false };
    let mut quick_until = host.now();
    while host.now() < deadline {
        // A host without a kubelet sees the rollout only when the coordinator has published it.
        let interval = if host.now() < quick_until { WAKE_CHECK_INTERVAL } else { START_POLL_INTERVAL };
        if sleep_until_woken(host, interval) {
            quick_until = host.now() + START_POLL_INTERVAL;
        }
        match read(&api, spec) {
            Ok(Some(UpgradeState { phase: Phase::Running, .. })) => return true,
            Ok(_) => {}
            Err(_) => break,
        }
    }
    false
}

/// Waits until a worker's Node differs from `seen`, but at most for about a minute. Without `seen`, or if the watch
/// fails, waits for a short retry interval instead.
pub fn wait_for_node_change(host: &dyn Host, spec: &NodeSpec, seen: Option<&Node>) {
    #[derive(Deserialize)]
    struct Event {
        object: Node,
    }
    let watch = |seen: &Node| {
        let seconds = (WATCH_SECS * (0.75 + host.random() / 2.0)) as u64;
        let mut on_event = |line: &str| match serde_json::from_str::<Event>(line) {
            Ok(Event { object }) if object.metadata.resource_version == seen.metadata.resource_version => {
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        };
        let path = paths::watch_node(seen.name(), seconds);
        client(host, spec).ok()?.watch(&path, Duration::from_secs(seconds + 10), &mut on_event).ok()
    };
    // Also pause briefly after a successful watch, in case a proxy ends every watch at once.
    let pause = if seen.and_then(watch).is_some() { POLL_INTERVAL / 4 } else { RETRY_INTERVAL };
    host.sleep(pause.mul_f64(0.5 + host.random()));
}
