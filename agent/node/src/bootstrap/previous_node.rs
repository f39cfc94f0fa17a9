//! Handles an existing Node object that has the same name as the joining node.
//!
//! There are two ways for such a Node to exist:
//! - The joining host replaces another host, which registered the Node.
//! - The joining host registered the Node itself, and a power loss then interrupted the join.

use std::time::Duration;

use super::reconcile::Context;
use crate::system::api::ENDPOINT_UNREACHABLE_REMEDY;
use host::api::admin_client::AdminClient;
use host::api::endpoint::endpoint_servers;
use host::api::objects::Node;
use host::api::read::{OneServer, Reader};
use host::api::write::Writer;
use host::error::StepError;
use host::kube::Credentials;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use model::role::types::Secret;

/// How long to wait for an existing Node with this node's name to become NotReady. The node controller marks an
/// unresponsive Node as NotReady after 40 s (`node-monitor-grace-period`). This timeout is three times that period.
const NOT_READY_TIMEOUT_SECS: u64 = 120;

/// Waits until no Ready Node object has the name of this joining node. If a NotReady Node with that name remains, a
/// control plane node deletes it. A worker does not, because workers have no permission to delete Nodes.
///
/// Set `began` if this node started to join in an earlier run. In that case, this node registered the existing Node
/// itself, so the Node is not deleted.
pub fn wait_until_gone(cx: &mut Context<'_>, began: bool) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let name = spec.name.as_str();
    let client = spec.control_plane().map(|role| AdminClient::new(host, spec, role)).transpose()?;
    // The bootstrap token can only read Nodes (kubeadm's ClusterRole kubeadm:get-nodes).
    let kubernetes = spec.kubernetes().expect("a joining node should have Kubernetes settings");
    let bearer = Credentials::Bearer(Secret::new(kubernetes.token.expose()));
    let find = || -> Result<Option<Node>, Reason> {
        let found = if let Some(client) = &client {
            client.find_node(name)
        } else {
            let servers = endpoint_servers(host, spec)?;
            let server =
                servers.first().ok_or("the endpoint host name does not resolve to an IPv4 address")?;
            let (server, credentials) = (server.clone(), bearer.clone());
            match (OneServer { host, server, credentials, timeout: Duration::from_secs(10) }).find_node(name)
            {
                // If the token may not read Nodes, continue: kubeadm repeats this check.
                Err(error) if error.status() == Some(403) => Ok(None),
                found => found,
            }
        };
        found.map_err(|error| {
            Reason::from(error).reworded(|error| format!("the API server is not responding: {error}"))
        })
    };
    let is_ready = if began {
        format!(
            "an interrupted join left Node {} marked as Ready; waiting for the Node to become NotReady before joining again",
            spec.name
        )
    } else {
        format!("another host is already registered as Node {} and is Ready", spec.name)
    };
    let node = wait(
        host,
        RetryPolicy::shared(NOT_READY_TIMEOUT_SECS, spec.hosts.len()),
        cx.waiting,
        || match find() {
            Ok(Some(node)) if node.is_ready() => Attempt::NotYet(Reason::new(
                is_ready.clone(),
                "if two nodes use the same seed, power off one of them. If this node replaces another host, wait for the old Node to become NotReady, which happens 40 s after the old host stops",
            )),
            found => found.into(),
        },
        ENDPOINT_UNREACHABLE_REMEDY,
    )?;
    if let (Some(_), Some(client), false) = (node, client, began) {
        (cx.working)(&format!("deleting the stale Node object {}, which this node replaces", spec.name));
        client.delete_node(name).map_err(|error| {
            StepError::transient(
                format!("cannot delete the stale Node object {name}: {error}"),
                "wait for the automatic retry; if the error persists, delete the Node with `kubectl delete node`",
            )
        })?;
    }
    Ok(())
}
