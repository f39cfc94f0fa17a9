//! Reads the upgrade state from the cluster, and defines how often to poll it.

use std::time::Duration;

use crate::system::api::kubelet;
use host::Host;
use host::api::endpoint::endpoint_servers;
use host::api::read::OneServer;
use host::api::upgrade::{UpgradeState, read_as_node, read_public};
use host::kube::{Credentials, KubeError};
use model::role::NodeSpec;

/// The interval between polls of the cluster during an upgrade.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Reads the upgrade state with the kubelet's credentials, or anonymously on a host without a kubelet.
///
/// Returns `None` if there is no upgrade or if the request fails.
pub fn upgrade_state(host: &dyn Host, spec: &NodeSpec) -> Option<UpgradeState> {
    let is_node = spec.kubernetes().is_some();
    let (server, credentials) = if is_node {
        kubelet(host, spec).ok()?
    } else {
        (endpoint_servers(host, spec).ok()?.into_iter().next()?, Credentials::Anonymous)
    };
    let api = OneServer { host, server, credentials, timeout: Duration::from_secs(10) };
    let upgrade_state = if is_node { read_as_node(&api) } else { read_public(&api) };
    upgrade_state.unwrap_or_else(|error| {
        if !matches!(error, KubeError::Unreachable { .. }) {
            log::warn!("{error}");
        }
        None
    })
}
