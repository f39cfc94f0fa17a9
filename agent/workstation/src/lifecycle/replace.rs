//! Takes a node out of the cluster before its VM is replaced.
//!
//! A node that works is drained and reset, like one that is removed. Any other node only loses its power: its successor
//! removes the old Node and the old etcd member.

use super::pods::PodGuard;
use super::volumes::VolumeGuard;
use super::{Drain, Power, REPAIR_TIMEOUT, reset};
use crate::client::kubernetes::refused;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, NodeError, Runner, etcd};
use crate::project::cluster_file::Node;
use host::api::disruption::Absence;
use host::api::read::Reader;
use host::error::StepError;
use host::kube::Kube;
use model::node_api::call::View;
use model::node_api::operation::Operation;
use model::node_api::views::{EtcdMember, NodeStatus};
use model::role::types::RoleName;

pub struct Departure<'a> {
    pub drain: Drain,
    /// Whether the Kubernetes API may go down. etcd always keeps its quorum.
    pub force: bool,
    pub abandons_volumes: bool,
    /// The mount points of the disks that the new VM gets.
    pub kept_mounts: Vec<String>,
    /// Whether the node's VM is on. `None` if it has no VM.
    pub is_on: Option<bool>,
    pub connect: &'a dyn Fn() -> Result<Kube, StepError>,
}

impl Departure<'_> {
    /// Returns whether the node is shutting down by itself.
    pub fn run(&self, runner: &Runner<'_>, node: &Node) -> Result<bool, NodeError> {
        let fleet = runner.fleet;
        let is_drained = self.is_drained(fleet, node)?;
        if node.role == RoleName::ControlPlane && fleet.cluster.with_role(node.role).count() == 1 {
            return Err(NodeError::failed(
                node,
                "this is the only control plane node, so its successor would have no cluster to join",
                "add another control plane node with `kindling deploy` first. If this node is dead, restore a snapshot on new disks: see docs/backup-and-restore.md",
            ));
        }
        if node.role == fleet.cluster.etcd_role() {
            check_quorum(fleet, node, is_drained)?;
        }
        let drain = Drain { is_skipped: true, timeout: self.drain.timeout };
        Power { drain, force: self.force, timeout: REPAIR_TIMEOUT }.check_redundancy(fleet, node)?;
        VolumeGuard::new(&[node], self.abandons_volumes, self.connect)
            .keeping(&self.kept_mounts)
            .check(runner, node)?;
        PodGuard::new(&[node], Absence::Removal, is_drained, self.connect).check(runner, node)?;
        if is_drained {
            reset(runner, node, &self.drain, false)?;
            runner.run(node, Operation::Shutdown { force: true })?;
        } else if self.is_on == Some(true) && runner.dry_run {
            runner.report(node, "power the VM off without a drain");
        }
        Ok(is_drained)
    }

    /// Fails for a node that may work although it cannot be drained, or that runs outside its VM.
    fn is_drained(&self, fleet: &Fleet, node: &Node) -> Result<bool, NodeError> {
        match (fleet.get::<NodeStatus>(node, View::Status), self.is_on) {
            (Ok(_), None | Some(false)) => Err(NodeError::failed(
                node,
                "the node is running, but not in a VM that Kindling owns",
                "power off the machine that has the node's address",
            )),
            (_, Some(true)) if self.drain.is_skipped => Ok(false),
            (Ok(status), Some(true)) => Ok(status.joined),
            (Err(_), Some(false)) => Ok(false),
            (Err(error), _) if !error.is_unreachable() => Err(error),
            (Err(error), is_on) => {
                let live =
                    node.role.runs_kubelet().then(|| (self.connect)()?.nodes().map_err(refused)).transpose();
                let live = live.map_err(|it| NodeError::failed(node, it.cause, it.remedy))?;
                if !live.iter().flatten().any(|it| it.name() == node.name.as_str() && it.is_ready()) {
                    return Ok(false);
                }
                let other = if is_on.is_some() {
                    "To cut its power without a drain, add --no-drain"
                } else {
                    "Otherwise, power its machine off"
                };
                Err(NodeError::failed(
                    node,
                    format!("the Node is Ready, but {}", error.cause),
                    format!("if the node has just stopped, retry in a minute. {other}"),
                ))
            }
        }
    }
}

/// A drained member leaves etcd before it stops. Any other member still counts towards the quorum while it is off.
fn check_quorum(fleet: &Fleet, node: &Node, is_drained: bool) -> Result<(), NodeError> {
    let (_, view) = etcd::with_quorum(fleet, Some(node))?;
    let views = etcd::views(fleet);
    let healthy =
        Vec::from_iter(successes(&views).filter(|(_, it)| it.has_quorum).map(|(it, _)| it.address.ip()));
    if keeps_quorum(&view.members, &healthy, node.address.ip(), is_drained) {
        return Ok(());
    }
    Err(NodeError::failed(
        node,
        "etcd would lose quorum without this member",
        "run `kindling etcd status`, and repair or replace the members that are down first",
    ))
}

fn keeps_quorum(
    members: &[EtcdMember],
    healthy: &[std::net::Ipv4Addr],
    own: std::net::Ipv4Addr,
    leaves: bool,
) -> bool {
    let voters =
        Vec::from_iter(members.iter().filter(|it| !(it.learner || (leaves && it.address == Some(own)))));
    let others = voters.iter().filter_map(|it| it.address).filter(|it| *it != own && healthy.contains(it));
    others.count() > voters.len() / 2
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn member_is_replaced_only_if_the_others_keep_quorum() {
        let at = |number| Ipv4Addr::new(10, 0, 0, number);
        // The first member is replaced.
        for (voters, learners, healthy, leaves, expected) in [
            (3, 0, &[1, 2, 3][..], true, true),
            (3, 0, &[2, 3], false, true),
            (3, 0, &[1, 2], true, false),
            (3, 0, &[1, 2], false, false),
            (2, 0, &[1, 2], true, true),
            (2, 0, &[1, 2], false, false),
            (2, 1, &[1, 2, 3], false, false),
            (5, 0, &[2, 3, 4], false, true),
            (5, 0, &[1, 2, 3], true, false),
        ] {
            let member = |number| EtcdMember {
                id: String::new(),
                name: String::new(),
                address: Some(at(number)),
                learner: number > voters,
                started: true,
            };
            let members = Vec::from_iter((1..=voters + learners).map(member));
            let addresses = Vec::from_iter(healthy.iter().copied().map(at));
            assert_eq!(
                keeps_quorum(&members, &addresses, at(1), leaves),
                expected,
                "{voters} {healthy:?} {leaves}"
            );
        }
    }
}
