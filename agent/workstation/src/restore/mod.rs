//! Restores etcd from a snapshot, through the node API.
//!
//! Each step is an operation on one node, which continues if the connection drops. Until the snapshot is restored, the
//! whole command can be repeated. No member's data is set aside before the restored member has quorum.

pub mod ending;
pub mod keys;
pub mod offline;
pub mod plan;
pub mod source;
pub mod undo;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::node_api::reports::{self, Health};
use crate::client::node_api::results::successes;
use crate::client::node_api::{NodeError, Runner};
use crate::console;
use crate::project::cluster_file::Node;
use ending::READY_TIMEOUT;
use host::poll::Poller;
use model::error::CliError;
use model::node_api::call::{Call, View};
use model::node_api::operation::Operation;
use model::node_api::views::EtcdView;
use model::role::types::RoleName;
use plan::{Plan, names};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Queries all nodes. If the members have new disks, first waits until they have bootstrapped an empty cluster.
pub fn health_after_bootstrap<'f>(runner: &Runner<'f>) -> Result<Vec<Health<'f>>, NodeError> {
    let fleet = runner.fleet;
    let results = reports::collect(fleet, &fleet.all());
    let members = || successes(&results).filter(|(node, _)| node.role == fleet.cluster.etcd_role());
    let is_new_cluster = members().all(|(_, status)| !status.joined);
    let joining =
        members().filter(|(_, it)| !it.joined && !it.fenced && (is_new_cluster || it.has_etcd_data));
    let joining: Vec<&Node> = joining.map(|(node, _)| node).collect();
    if joining.is_empty() {
        return Ok(results);
    }
    runner.print(&format!(
        "waiting for the bootstrap of {}; to restore without a node, power it off",
        names(&joining).join(", ")
    ));
    let (poller, mut reported) = (Poller::new(READY_TIMEOUT, POLL_INTERVAL), BTreeMap::new());
    loop {
        let mut pending = reports::collect(fleet, &joining);
        pending.retain(|(_, result)| result.as_ref().is_ok_and(|it| !it.joined));
        for (node, result) in &pending {
            let text = reports::summary(result);
            if reported.insert(&node.name, text.clone()).as_ref() != Some(&text) {
                runner.report(node, &text);
            }
        }
        let Some((node, result)) = pending.first() else { return Ok(reports::collect(fleet, &fleet.all())) };
        if !poller.again() {
            let cause = format!(
                "the node has not joined after {} s: {}",
                READY_TIMEOUT.as_secs(),
                reports::summary(result)
            );
            return Err(NodeError::failed(
                node,
                cause,
                "run `kindling node status NODE`, or power the node off",
            ));
        }
    }
}

pub fn execute(runner: &Runner<'_>, plan: &Plan<'_>, restore: Operation) -> Result<(), CliError> {
    let fleet = runner.fleet;
    let fenced = fleet.each(&plan.members, |node| {
        runner.run(node, Operation::Fence).map(|()| runner.report(node, "fenced"))
    });
    let restored =
        fenced.into_iter().try_for_each(|(_, result)| result).and_then(|()| runner.run(plan.first, restore));
    restored.map_err(|error| {
        let fenced = if plan.members.is_empty() { "" } else { " The other members stay fenced." };
        let remedy = format!(
            "{}.{fenced} Repeat the restore, or return to the previous data with `kindling restore --undo`",
            error.remedy
        );
        NodeError { remedy, ..error }
    })?;
    // From here on, one node's failure must not keep the others from recovering.
    let errors = recover_nodes(runner, plan);
    errors.iter().for_each(console::error);
    for name in names(&plan.lost_members) {
        runner.print(&format!(
            "next: boot {name} with a new disk and a seed from `kindling render --node {name}`; if it still has its disk, boot it and run `kindling node rejoin {name}`"
        ));
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(ending::not_recovered(
        "a step has failed on some nodes",
        "follow the remedies of `kindling node status`",
    ))
}

/// Rejoins the other members, and restarts the kubelets. Returns all failures.
fn recover_nodes(runner: &Runner<'_>, plan: &Plan<'_>) -> Vec<NodeError> {
    let rejoin = |node: &&Node| runner.run(node, Operation::Rejoin { peer: plan.first.address.ip() }).err();
    let etcd_cluster = match runner.fleet.call_with_retries(plan.first, &Call::Get(View::Etcd)) {
        Ok(EtcdView { status: Some(status), .. }) => status.cluster_id,
        Ok(_) => {
            return vec![NodeError::failed(
                plan.first,
                "the restored etcd member is not responding",
                "run `kindling node status NODE`",
            )];
        }
        Err(error) => return vec![error],
    };
    let mut errors = Vec::new();
    // After a cancellation, another restore may own the nodes.
    let is_cancelled = |errors: &[NodeError]| errors.iter().any(NodeError::is_cancelled);
    for node in &plan.members {
        errors.extend(rejoin(node));
        if is_cancelled(&errors) {
            return errors;
        }
    }
    for role in [RoleName::ControlPlane, RoleName::Worker] {
        let is_intact = |node: &&Node| errors.iter().all(|it| it.node != node.name.as_str());
        let nodes =
            Vec::from_iter(plan.followers.iter().copied().filter(|it| it.role == role).filter(is_intact));
        let results = runner.fleet.each(&nodes, |node| {
            runner.run(node, Operation::FollowRestore { etcd_cluster: etcd_cluster.clone() })
        });
        errors.extend(results.into_iter().filter_map(|(_, result)| result.err()));
        if is_cancelled(&errors) {
            return errors;
        }
    }
    errors
}
