//! Powers off some nodes, or the whole cluster.

use super::{Power, wait_until_off};
use crate::client::node_api::results::{PerNode, successes};
use crate::client::node_api::{Fleet, NodeError, Runner, etcd, reports};
use crate::project::cluster_file::Node;
use model::node_api::operation::Operation;
use model::role::types::RoleName;

/// Each role needs those after it until it is off.
pub const ROLE_ORDER: [RoleName; 4] =
    [RoleName::Worker, RoleName::ControlPlane, RoleName::Etcd, RoleName::LoadBalancer];
const INTERRUPTED: &str = "repeat the command with --force. To keep the cluster running instead, run `kindling node restart kubelet --role control-plane --role worker`";

impl Power {
    pub fn shut_down(&self, runner: &Runner<'_>, node: &Node) -> Result<(), NodeError> {
        self.check_redundancy(runner.fleet, node)?;
        self.drain.drain_and_run(runner, node, Operation::Shutdown { force: self.force })?;
        wait_until_off(runner, node, self.timeout)
    }

    /// Fails if the cluster can lose each of the `selected` nodes, but not all of them.
    pub fn check_together(&self, fleet: &Fleet, selected: &[&Node]) -> Result<(), NodeError> {
        for role in ROLE_ORDER.into_iter().filter(|role| *role != RoleName::Worker && !self.force) {
            let chosen = Vec::from_iter(selected.iter().filter(|node| node.role == role));
            let [_, .., last] = chosen[..] else { continue };
            let results = reports::collect(fleet, &Vec::from_iter(fleet.cluster.with_role(role)));
            let running = Vec::from_iter(successes(&results).map(|(node, _)| &node.name));
            let left = running.iter().filter(|name| chosen.iter().all(|node| node.name != ***name)).count();
            let needed = if role == fleet.cluster.etcd_role() { results.len() / 2 + 1 } else { 1 };
            if left < needed && running.len() >= needed {
                return Err(NodeError::failed(
                    last,
                    format!("the Kubernetes API needs {needed} {role} node(s), and {left} would remain"),
                    "to shut down the whole cluster, pass --all. To accept an outage of the Kubernetes API, add --force",
                ));
            }
        }
        Ok(())
    }

    /// Takes a snapshot, stops the pods without evicting them, and powers the nodes off. No node is cordoned.
    pub fn shut_down_cluster<'n>(
        &self,
        runner: &Runner<'_>,
        nodes: &[&'n Node],
    ) -> Result<Vec<PerNode<'n, ()>>, NodeError> {
        let fleet = runner.fleet;
        let timeout_secs = self.drain.timeout.as_secs() as u32;
        let stop = |system| Operation::StopPods { system, timeout_secs, force: self.force };
        let mut with_pods = Vec::new();
        let kubelets = Vec::from_iter(nodes.iter().copied().filter(|node| node.role.runs_kubelet()));
        for (node, result) in fleet.each(&kubelets, |node| runner.check(node, stop(false))) {
            match result {
                Ok(()) => with_pods.push(node),
                // An earlier agent does not know the operation.
                Err(error) if self.force || error.cause.starts_with("invalid request") => {
                    runner.report(
                        node,
                        &format!("warning: the pods get at most 30 s to stop: {}", error.cause),
                    );
                }
                Err(error) => return Err(error),
            }
        }
        if let Err(error) =
            etcd::with_quorum(fleet, None).and_then(|(node, _)| runner.run(node, Operation::TakeSnapshot))
        {
            let cause = format!("cannot take a snapshot: {}", error.cause);
            if !self.force {
                let remedy = format!("{}. To shut down without a snapshot, add --force", error.remedy);
                return Err(NodeError { cause, remedy, ..error });
            }
            runner.print(&format!("warning: {cause}"));
        }
        for system in [false, true] {
            for (node, result) in fleet.each(&with_pods, |node| runner.run(node, stop(system))) {
                match result {
                    Err(error) if self.force => runner.report(node, &format!("warning: {}", error.cause)),
                    Err(error) => return Err(NodeError { remedy: INTERRUPTED.into(), ..error }),
                    Ok(()) => {}
                }
            }
        }
        let power_off = |node: &Node| {
            runner
                .run(node, Operation::Shutdown { force: true })
                .and_then(|()| wait_until_off(runner, node, self.timeout))
        };
        let of_role = |role| Vec::from_iter(nodes.iter().copied().filter(|node| node.role == role));
        Ok(ROLE_ORDER.into_iter().flat_map(|role| fleet.each(&of_role(role), power_off)).collect())
    }
}
