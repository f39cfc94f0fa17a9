//! Stages configurations on the nodes, and activates one without Kubernetes. The workstation then confirms the change itself.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::IgnoredAny;

use crate::client::diff::Diff;
use crate::client::ledger;
use crate::client::node_api::Fleet;
use crate::client::node_api::{Cause, NodeError, Runner};
use crate::project::cluster_file::Node;
use host::poll::Poller;
use model::config::trial::{Phase, Trial};
use model::config::{FirstVersion, NodeConfig, Staged};
use model::node_api::call::{Call, View};
use model::node_api::operation::Operation;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time for the reboots into the change and out of it.
const REBOOT_TIME: Duration = Duration::from_secs(900);

/// Sends each node in `diff` its configuration, which stays inactive until a rollout or [`apply`] activates it.
pub fn stage(
    fleet: &Fleet,
    config: impl Fn(&Node) -> Result<NodeConfig, NodeError> + Sync,
    diff: &Diff,
    revision: &str,
    direct: bool,
) -> Result<(), NodeError> {
    let changes = BTreeMap::from_iter(diff.nodes.iter().map(|it| (it.name.as_str(), &it.changes)));
    let nodes =
        Vec::from_iter(fleet.cluster.nodes.iter().filter(|node| changes.contains_key(node.name.as_str())));
    let results = fleet.each(&nodes, |node| {
        let staged = Staged {
            version: FirstVersion,
            revision: revision.into(),
            issued: ledger::now(),
            config: config(node)?,
            direct,
            approved: changes[node.name.as_str()].clone(),
        };
        fleet.call_with_retries::<IgnoredAny>(node, &Call::Stage(Box::new(staged)))
    });
    results.into_iter().try_for_each(|(_, result)| result.map(drop))
}

/// `previous` reaches the node until the change gives it the keys of `runner`.
pub fn apply(
    runner: &Runner<'_>,
    previous: Option<&Fleet>,
    node: &Node,
    revision: &str,
    health_timeout: Duration,
    force: bool,
) -> Result<(), NodeError> {
    let timeout_secs = health_timeout.as_secs().try_into().unwrap_or(u32::MAX);
    let operation = Operation::Apply { revision: revision.into(), timeout_secs, force };
    let fleet = runner.fleet;
    let read_trial = || {
        fleet
            .get::<Option<Trial>>(node, View::Trial)
            .or_else(|error| previous.map_or(Err(error), |it| it.get(node, View::Trial)))
            .map(|it| it.filter(|trial| trial.revision == revision))
    };
    if let Err(error) = Runner::new(previous.unwrap_or(fleet), false, false).run(node, operation) {
        // A node may lose power before it has reported the operation's result. Only the trial survives that.
        let Ok(Some(_)) = read_trial() else { return Err(error) };
        runner.report(node, "the change has started");
    }
    // The node may wait for its health, for the confirmation, and for its health after a revert.
    let (timeout, mut last) = (health_timeout * 3 + REBOOT_TIME, String::new());
    let poller = Poller::new(timeout, POLL_INTERVAL);
    while poller.again() {
        let progress = match read_trial() {
            Err(error) if matches!(error.reason, Cause::Unreachable | Cause::Busy) || previous.is_some() => {
                "not responding".into()
            }
            Err(error) if error.reason == Cause::NoRoute => error.cause,
            Err(error) => return Err(error),
            Ok(None) => {
                return Err(NodeError::failed(
                    node,
                    "another change has replaced this one",
                    "repeat the command",
                ));
            }
            Ok(Some(Trial { phase, message, .. })) => match phase {
                Phase::Committed => {
                    runner.report(node, "applied");
                    return Ok(());
                }
                Phase::Failed => {
                    let cause = format!("{message}; the node has its previous configuration");
                    return Err(NodeError::failed(
                        node,
                        cause,
                        "correct the cluster file, and repeat the command",
                    ));
                }
                // Each call opens a new connection, which proves that the node is still reachable.
                Phase::Healthy => match fleet.call::<IgnoredAny>(node, &Call::Confirm(revision.into())) {
                    Ok(_) => "confirming the change".into(),
                    Err(error) => error.cause,
                },
                Phase::Reverting | Phase::Restored => format!("reverting: {message}"),
                _ if message.is_empty() => "applying the new configuration".into(),
                _ => message,
            },
        };
        if progress != last {
            runner.report(node, &progress);
            last = progress;
        }
    }
    let cause = format!("timed out after {} s: {last}", timeout.as_secs());
    Err(NodeError::failed(
        node,
        cause,
        "read the node's console. The node reverts an unconfirmed change, also at its next boot",
    ))
}
