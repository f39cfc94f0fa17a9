//! Finds out whether the cluster is running, and refuses to render if another one is.

use std::net::SocketAddr;
use std::time::Duration;

use crate::client::connector;
use crate::client::kubernetes::endpoint::{self, Answer};
use crate::client::kubernetes::token::{self, ApiAccess, TokenError};
use crate::client::ledger::{self, Owner};
use crate::client::node_api::results::successes;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use model::error::{CliError, Exit};
use model::node_api::call::View;
use model::node_api::views::NodeStatus;
use model::ports::API_SERVER;
use model::role::types::RoleName;

/// Before the bootstrap, each render waits this long for the nodes.
const NODE_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the endpoint responds or, during an outage of the API, a control plane node that has joined.
pub fn responds(cluster: &Cluster, secrets: &Secrets, access: &ApiAccess) -> Result<bool, CliError> {
    Ok(check_endpoint(cluster, secrets, access)?
        || (!is_forwarded(cluster, access)? && has_joined_node(cluster, secrets)))
}

/// Whether the API is behind a forwarded port, so that the nodes' addresses must not be used.
pub fn is_forwarded(cluster: &Cluster, access: &ApiAccess) -> Result<bool, CliError> {
    Ok(connector::resolve(&token::address(cluster, access)?)
        .is_ok_and(|all| all.iter().any(connector::is_forwarded_port)))
}

fn has_joined_node(cluster: &Cluster, secrets: &Secrets) -> bool {
    let Ok(Owner { fleet, .. }) = Owner::new(cluster, secrets) else { return false };
    let results = fleet.each(&ledger::control_planes(&fleet), |node| {
        let address = (node.address.ip(), cluster.node_api_port()).into();
        Ok(connector::check_listening(address, NODE_PROBE_TIMEOUT).is_ok()
            && fleet.get::<NodeStatus>(node, View::Status)?.joined)
    });
    successes(&results).any(|(_, has_joined)| *has_joined)
}

/// Returns whether this cluster responds at the endpoint. Fails if another one does, or may.
pub fn check_endpoint(cluster: &Cluster, secrets: &Secrets, access: &ApiAccess) -> Result<bool, CliError> {
    let at = token::address(cluster, access)?;
    match endpoint::probe(&at, &secrets.server_trust()) {
        // A rescue seed is for a node that has joined, and keeps its keys. A joining node checks its seed again.
        Answer::SameCa if cluster.rescue.is_none() => match token::check_keys(cluster, secrets, access) {
            Err(error @ TokenError::Outdated(_)) => Err(error.into()),
            _ => Ok(true),
        },
        Answer::SameCa => Ok(true),
        Answer::Unreachable => Ok(false),
        Answer::OtherCa => Err(foreign_server_at(&at.to_string(), cluster, secrets, access)),
        Answer::NoRoute(error) => Err(CliError::new(
            Exit::Config,
            format!("cannot determine which cluster runs at {at}: {error}; nothing was written"),
            error.remedy,
        )),
        Answer::Stalled => Err(CliError::new(
            Exit::Config,
            format!(
                "cannot determine which cluster runs at {at}: the TLS handshake timed out; nothing was written"
            ),
            "try again, or add --no-endpoint-check",
        )),
    }
}

/// Returns the error for an endpoint whose certificate the cluster's CA has not signed.
pub fn foreign_server_at(at: &str, cluster: &Cluster, secrets: &Secrets, access: &ApiAccess) -> CliError {
    let api_server = |node: &Node| SocketAddr::from((node.address.ip(), API_SERVER));
    let is_ours =
        |address: &SocketAddr| endpoint::probe(&(*address).into(), &secrets.server_trust()) == Answer::SameCa;
    let mut servers = cluster.with_role(RoleName::ControlPlane).map(api_server);
    let is_direct = *access == ApiAccess::Endpoint && !is_forwarded(cluster, access).unwrap_or(true);
    match is_direct.then(|| servers.find(is_ours)).flatten() {
        Some(server) => CliError::new(
            Exit::Config,
            format!(
                "another server responds at the endpoint {at}, although this cluster's API server responds at {server}; nothing was written"
            ),
            format!(
                "run `kindling status`, which names a pod that claims the endpoint's port; otherwise look for another host with that address. To render meanwhile, add --server https://{server}"
            ),
        ),
        None => other_cluster_at(at),
    }
}

fn other_cluster_at(at: &str) -> CliError {
    CliError::new(
        Exit::Config,
        format!(
            "the server at {at} does not belong to this cluster: the CA in the secrets file did not sign its certificate; nothing was written"
        ),
        "to manage the cluster at that address, restore its secrets.toml from a backup or with `kindling secrets \
         recover`. To replace it with a new cluster, render all seeds with --new-cluster. If the address is an unrelated \
         server on this workstation's network, add --no-endpoint-check",
    )
}
