//! Restarts, reboots, shuts down, resets, removes or rejoins one node, with the help of other nodes.
//!
//! A function after which the node stays in the cluster returns the evidence that its caller must await.

pub mod adopted;
pub mod pods;
pub mod replace;
pub mod shutdown;
pub mod volumes;

use std::time::Duration;

use serde::de::IgnoredAny;

use crate::client::node_api::results::successes;
use crate::client::node_api::{Cause, Fleet, NodeError, Runner, etcd, reports};
use crate::health::done::Expectation;
use crate::project::cluster_file::Node;
use host::poll::Poller;
use model::node_api::call::View;
use model::node_api::operation::{Operation, SERVICES};
use model::node_api::views::{Fault, FaultKind, NodeStatus};
use model::paths::unit;
use model::role::components::Component;
use model::role::types::RoleName;
use model::status::State;

/// A node ends an operation that takes much longer.
pub const MAX_DRAIN_TIMEOUT: Duration = Duration::from_secs(3 * 3600);
/// The time for a repaired node to run its agent again, and to become ready.
pub const REPAIR_TIMEOUT: Duration = Duration::from_secs(900);
const AGENT: &str = "kindling";
const STATIC_PODS: &[&str] = SERVICES.split_at(SERVICES.len() - 4).1;
const AFTER_REMOVAL: &str = "next: remove the node from the cluster file";

/// How a node is drained before it goes down.
pub struct Drain {
    pub is_skipped: bool,
    pub timeout: Duration,
}

/// A reboot or a shutdown.
pub struct Power {
    pub drain: Drain,
    /// Whether etcd may lose quorum, and the Kubernetes API may go down.
    pub force: bool,
    pub timeout: Duration,
}

/// Whether a control plane node or a load balancer serves the Kubernetes API. Its other faults, such as a full data disk
/// or a dead DNS server, do not matter for that.
fn serves_api(status: &NodeStatus) -> bool {
    let servers = [Component::ApiServer.name(), unit::HAPROXY, unit::NGINX, unit::KEEPALIVED];
    let is_down = |fault: &Fault| servers.contains(&fault.name.as_str()) || fault.kind == FaultKind::Runtime;
    status.agent == Some(State::Done) && !status.faults.iter().any(is_down)
}

/// Returns a control plane node whose API server is the most likely to work, preferably another one than `target`.
fn control_plane<'f>(fleet: &'f Fleet, target: &Node) -> Result<&'f Node, NodeError> {
    let results = reports::collect(fleet, &Vec::from_iter(fleet.cluster.with_role(RoleName::ControlPlane)));
    let best = successes(&results).filter(|(_, status)| status.joined).min_by_key(|(node, status)| {
        let has_etcd_fault = status.faults.iter().any(|it| it.name == Component::Etcd.name());
        (!serves_api(status), has_etcd_fault, node.name == target.name)
    });
    best.map(|(node, _)| node).ok_or_else(|| {
        NodeError::failed(
            target,
            "no control plane node responds to change this Node",
            "run `kindling node status`. A reboot or a shutdown also works with --no-drain",
        )
    })
}

impl Drain {
    /// Checks `operation`, drains the node, and runs `operation`. If the node then refuses it, reverts the cordon.
    fn drain_and_run(
        &self,
        runner: &Runner<'_>,
        node: &Node,
        operation: Operation,
    ) -> Result<NodeStatus, NodeError> {
        let status: NodeStatus = runner.fleet.get(node, View::Status)?;
        if self.is_skipped || !node.role.runs_kubelet() || !status.joined {
            return runner.run(node, operation).map(|()| status);
        }
        runner.check(node, operation.clone())?;
        let via = control_plane(runner.fleet, node)?;
        let timeout_secs = self.timeout.as_secs() as u32;
        let drain = |removal| Operation::Drain {
            node: node.name.clone(),
            boot_id: status.boot_id.clone(),
            timeout_secs,
            removal,
        };
        // The agent of release 0.5.0 refuses the field, and evicts every pod without it.
        let is_removal =
            matches!(operation, Operation::Reset { .. }) && runner.check(via, drain(true)).is_ok();
        runner.run(via, drain(is_removal))?;
        runner.run(node, operation).map(|()| status).inspect_err(|error| {
            if !error.is_unanswered()
                && runner.run(via, Operation::Uncordon { node: node.name.clone() }).is_err()
            {
                runner.report(
                    node,
                    &format!("warning: the node is still cordoned; run `kubectl uncordon {}`", node.name),
                );
            }
        })
    }
}

impl Power {
    /// Fails if `node` is the last working one of several load balancers, or of several API servers with an external etcd.
    fn check_redundancy(&self, fleet: &Fleet, node: &Node) -> Result<(), NodeError> {
        // An etcd member checks the quorum itself.
        if self.force || node.role == RoleName::Worker || node.role == fleet.cluster.etcd_role() {
            return Ok(());
        }
        let results =
            fleet.each(&Vec::from_iter(fleet.cluster.with_role(node.role)), |it| fleet.get(it, View::Status));
        let ready = successes(&results).filter(|(_, status)| serves_api(status)).map(|(it, _)| &it.name);
        if results.len() > 1 && ready.eq([&node.name]) {
            let remedy = "repair another one first. To accept an outage of the Kubernetes API, add --force";
            return Err(NodeError::failed(
                node,
                format!("this is the only {} node that is ready", node.role),
                remedy,
            ));
        }
        Ok(())
    }

    pub fn reboot(&self, runner: &Runner<'_>, node: &Node) -> Result<Expectation, NodeError> {
        self.check_redundancy(runner.fleet, node)?;
        let before = self.drain.drain_and_run(runner, node, Operation::Reboot { force: self.force })?;
        // A node that has been reset has no API after its reboot.
        let is_reset = before.agent.is_none() && !before.joined;
        Ok(if is_reset {
            Expectation::default().excusing(node.name.as_str())
        } else {
            Expectation::reboot([node])
        })
    }
}

pub fn restart(
    runner: &Runner<'_>,
    node: &Node,
    service: &str,
    force: bool,
) -> Result<Expectation, NodeError> {
    runner.run(node, Operation::Restart { service: service.into(), force })?;
    Ok(match service {
        // An external etcd is a unit.
        _ if node.role == RoleName::ControlPlane && STATIC_PODS.contains(&service) => {
            Expectation::restart_container(node, service)
        }
        AGENT => Expectation::restart_unit(node, service).and(Expectation::ready([node])),
        _ => Expectation::restart_unit(node, service),
    })
}

pub fn update_kubelet(runner: &Runner<'_>, node: &Node) -> Result<Expectation, NodeError> {
    runner.run(node, Operation::UpdateKubelet).map(|()| Expectation::restart_unit(node, unit::KUBELET))
}

pub fn reset(runner: &Runner<'_>, node: &Node, drain: &Drain, force: bool) -> Result<(), NodeError> {
    if force {
        return runner.run(node, Operation::Reset { force });
    }
    if node.role == RoleName::ControlPlane && drain.is_skipped {
        return Err(NodeError::failed(
            node,
            "a control plane node is always drained before it leaves the cluster",
            "omit --no-drain, or run `kindling node shutdown NODE --no-drain` and then `kindling node remove NODE --gone`",
        ));
    }
    if node.role != RoleName::Worker {
        return drain.drain_and_run(runner, node, Operation::Reset { force }).map(drop);
    }
    // A worker may not delete its own Node, so it only erases itself.
    let (via, delete) =
        (control_plane(runner.fleet, node)?, Operation::DeleteNode { node: node.name.clone(), gone: false });
    runner.check(via, delete.clone())?;
    drain.drain_and_run(runner, node, Operation::Reset { force })?;
    runner.run(via, delete)
}

pub fn remove(runner: &Runner<'_>, node: &Node, drain: &Drain) -> Result<(), NodeError> {
    reset(runner, node, drain, false)?;
    runner.run(node, Operation::Shutdown { force: true })?;
    wait_until_off(runner, node, REPAIR_TIMEOUT)?;
    if !runner.dry_run {
        runner.report(node, AFTER_REMOVAL);
    }
    Ok(())
}

fn wait_until_off(runner: &Runner<'_>, node: &Node, timeout: Duration) -> Result<(), NodeError> {
    if runner.dry_run {
        return Ok(());
    }
    let poller = Poller::new(timeout, Duration::from_secs(2));
    loop {
        match runner.fleet.get::<IgnoredAny>(node, View::Status) {
            Err(error) if error.is_unreachable() => break,
            Err(error) if error.reason == Cause::Denied => return Err(error),
            _ if poller.again() => {}
            result => {
                let cause = format!("the node is still running after {} s", timeout.as_secs());
                let error = NodeError::failed(node, cause, "run `kindling node status NODE`");
                return Err(result.err().unwrap_or(error));
            }
        }
    }
    runner.report(node, "powering off");
    Ok(())
}

pub fn remove_gone(runner: &Runner<'_>, node: &Node) -> Result<(), NodeError> {
    let fleet = runner.fleet;
    if fleet.get::<NodeStatus>(node, View::Status).is_ok_and(|status| status.joined || status.agent.is_some())
    {
        return Err(NodeError::failed(node, "the node is running", "omit --gone, or power the node off"));
    }
    let mut steps = Vec::new();
    if node.role == fleet.cluster.etcd_role() {
        let (via, view) = etcd::with_quorum(fleet, Some(node))?;
        let member = view.members.into_iter().find(|member| member.address == Some(node.address.ip()));
        steps.extend(member.map(|member| (via, Operation::EtcdRemoveMember { id: member.id })));
    }
    if node.role.runs_kubelet() {
        steps.push((
            control_plane(fleet, node)?,
            Operation::DeleteNode { node: node.name.clone(), gone: true },
        ));
    }
    steps.iter().try_for_each(|(via, operation)| runner.check(via, operation.clone()))?;
    steps.into_iter().try_for_each(|(via, operation)| runner.run(via, operation))?;
    if !runner.dry_run {
        runner.report(node, AFTER_REMOVAL);
    }
    Ok(())
}

pub fn rejoin(runner: &Runner<'_>, node: &Node) -> Result<Expectation, NodeError> {
    let has_joined = runner.fleet.get::<NodeStatus>(node, View::Status)?.joined;
    let (peer, view) = etcd::with_quorum(runner.fleet, Some(node))?;
    runner.run(node, Operation::Rejoin { peer: peer.address.ip() })?;
    if let Some(status) = view.status.filter(|_| !runner.dry_run && node.role.runs_kubelet() && has_joined) {
        runner.run(node, Operation::FollowRestore { etcd_cluster: status.cluster_id })?;
    }
    Ok(Expectation::ready([node]).and(Expectation::defrag([node])))
}

/// Refuses while another member may be about to start the restored cluster.
pub fn unfence(runner: &Runner<'_>, node: &Node, force: bool) -> Result<(), NodeError> {
    for (member, result) in reports::collect(runner.fleet, &runner.fleet.etcd_nodes()) {
        let (state, remedy) = match result {
            Ok(status) if status.restoring => {
                ("is restoring a snapshot", "run `kindling restore` again to finish the restore")
            }
            Err(error) if error.reason == Cause::NoRoute => return Err(error),
            Err(_) if !force => (
                "cannot be queried, and may be restoring a snapshot",
                "if that node never started the restore, or has lost its disk, add --force",
            ),
            _ => continue,
        };
        return Err(NodeError::failed(node, format!("{} {state}", member.name), remedy));
    }
    runner.run(node, Operation::Unfence)
}
