//! Removes a node from an adopted cluster, in which the node itself or all control plane nodes may lack the node API.

use std::time::Duration;

use super::{Drain, remove, remove_gone};
use crate::client::kubernetes::refused;
use crate::client::migration::{ROLE_REMEDY, is_migrated, other_role, replacement_step};
use crate::client::node_api::{NodeError, Runner};
use crate::project::cluster_file::Node;
use host::api::drain::{Options, RebootDrain};
use host::api::objects::{self, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::{Kube, KubeError};
use host::linux::Linux;
use host::retry::{Attempt, RetryPolicy, wait};
use model::node_api::call::View;
use model::node_api::operation::Operation;
use model::node_api::views::NodeStatus;
use model::role::components::Component;
use model::role::types::RoleName;
use model::text::output::short_list;

const MAX_DRAIN_STALL: Duration = Duration::from_secs(60);

pub struct Removal {
    pub kube: Kube,
    pub drain: Drain,
    /// Whether the node is powered off permanently.
    pub gone: bool,
}

fn failed(node: &Node) -> impl Fn(KubeError) -> NodeError {
    move |error| {
        let StepError { cause, remedy, .. } = refused(error);
        NodeError::failed(node, cause, remedy)
    }
}

/// The role decides whether etcd's quorum is checked, so the cluster must agree with the file.
fn check_role(node: &Node, live: &[objects::Node]) -> Result<(), NodeError> {
    let is_same =
        |it: &&objects::Node| it.name() == node.name.as_str() || it.address() == Some(node.address.ip());
    let Some((own, role)) = live.iter().filter(is_same).find_map(|it| Some((it, other_role(node.role, it)?)))
    else {
        return Ok(());
    };
    Err(NodeError::failed(
        node,
        format!(
            "the cluster file has the role {}, but {} is a {role} node; nothing was changed",
            node.role,
            own.name()
        ),
        ROLE_REMEDY,
    ))
}

impl Removal {
    pub fn run(&self, runner: &Runner<'_>, node: &Node) -> Result<(), NodeError> {
        let live = self.kube.nodes().map_err(failed(node))?;
        let own = live.iter().find(|it| it.name() == node.name.as_str());
        check_role(node, &live)?;
        let is_new =
            own.is_some_and(is_migrated) || runner.fleet.get::<NodeStatus>(node, View::Status).is_ok();
        let has_helper =
            !node.role.runs_kubelet() || live.iter().any(|it| it.is_control_plane() && is_migrated(it));
        match (self.gone, node.role) {
            (true, _) if has_helper => remove_gone(runner, node),
            (true, RoleName::Worker) if own.is_some_and(objects::Node::is_ready) => Err(NodeError::failed(
                node,
                "the Node is Ready",
                "if the node is running, omit --gone. If it has just stopped, retry in a minute",
            )),
            (true, RoleName::Worker) => self.delete(runner, node, own),
            (true, _) => Err(NodeError::failed(
                node,
                "no control plane node runs Kindling yet, so none can remove the etcd member",
                "boot a replacement at the same address with a seed from `kindling render --node NODE`; it removes the old member",
            )),
            (false, role) if is_new && (has_helper || role != RoleName::Worker) => {
                remove(runner, node, &self.drain)
            }
            (false, _) if is_new => self.remove_new_worker(runner, node, own),
            (false, _) => self.remove_old(runner, node, own, &live),
        }
    }

    fn remove_new_worker(
        &self,
        runner: &Runner<'_>,
        node: &Node,
        own: Option<&objects::Node>,
    ) -> Result<(), NodeError> {
        let reset = Operation::Reset { force: false };
        runner.check(node, reset.clone())?;
        own.map_or(Ok(()), |own| self.drain(runner, node, own))?;
        runner.run(node, reset)?;
        self.delete(runner, node, own)?;
        runner.run(node, Operation::Shutdown { force: true })
    }

    /// A control plane node keeps its Node and its etcd member, which its replacement removes. Until it is powered off, its
    /// API server needs the pod network to reach webhooks.
    fn remove_old(
        &self,
        runner: &Runner<'_>,
        node: &Node,
        own: Option<&objects::Node>,
        live: &[objects::Node],
    ) -> Result<(), NodeError> {
        let holders = Vec::from_iter(runner.fleet.cluster.vip_holders().map(|it| &it.name));
        if node.role == RoleName::ControlPlane {
            self.check_control_plane(runner, node, live)?;
        } else if holders == [&node.name] {
            return Err(NodeError::failed(
                node,
                "this is the only load balancer",
                "add a second one to the cluster file, and boot it first; it takes over the VIP when the old keepalived stops",
            ));
        }
        own.map_or(Ok(()), |own| self.drain(runner, node, own))?;
        if node.role == RoleName::Worker {
            self.delete(runner, node, own)?;
        }
        let first = if holders.contains(&&node.name) {
            "if keepalived runs on it as a service, run `systemctl disable --now keepalived` there, and "
        } else {
            ""
        };
        runner.report(node, &format!("next: {first}{}", replacement_step(node.name.as_str())));
        Ok(())
    }

    fn check_control_plane(
        &self,
        runner: &Runner<'_>,
        node: &Node,
        live: &[objects::Node],
    ) -> Result<(), NodeError> {
        let pods = self.kube.list::<Pod>(Some(KUBE_SYSTEM)).map_err(failed(node))?;
        let others =
            Vec::from_iter(live.iter().filter(|it| it.is_control_plane() && it.name() != node.name.as_str()));
        let runs = |other: &objects::Node, component: Component| {
            pods.iter().any(|it| {
                it.node() == Some(other.name())
                    && it.metadata.is_labelled("component", component.name())
                    && it.is_ready()
            })
        };
        // A node that has just been powered off is still Ready, but it is cordoned.
        let is_serving = |it: &objects::Node| {
            it.is_ready()
                && !it.spec.unschedulable
                && runs(it, Component::Etcd)
                && runs(it, Component::ApiServer)
        };
        if let Some(other) = others.iter().find(|it| !is_serving(it)) {
            return Err(NodeError::failed(
                node,
                format!("{} is cordoned or unhealthy, so etcd could lose its quorum", other.name()),
                format!(
                    "finish the replacement of that node first. If it stays in service, repair it, and run `kubectl uncordon {}`",
                    other.name()
                ),
            ));
        }
        if others.len() < 2 {
            return Err(NodeError::failed(
                node,
                "etcd would lose its quorum, because fewer than two other control plane nodes are in service",
                "wait for a replacement that is joining, or add new control plane nodes to the cluster file and boot them first",
            ));
        }
        if others.iter().all(|it| is_migrated(it)) {
            runner.report(
                node,
                "note: this is the last old control plane node; after it has left, you cannot go back",
            );
        }
        Ok(())
    }

    fn drain(&self, runner: &Runner<'_>, node: &Node, own: &objects::Node) -> Result<(), NodeError> {
        const REMEDY: &str = "fix the cause and repeat the command, or add --no-drain. To keep the node, run `kubectl uncordon NODE`";
        let action = if self.drain.is_skipped { "cordon" } else { "cordon and drain" };
        if !self.announce(runner, node, &format!("{action} {}", own.name())) {
            return Ok(());
        }
        self.kube.cordon(own.name()).map_err(failed(node))?;
        if self.drain.is_skipped {
            return Ok(());
        }
        let (host, mut drain) = (&Linux::default(), RebootDrain::default());
        drain.is_removal = true;
        let options = Options { max_stall: MAX_DRAIN_STALL, force: false };
        let attempt = || match self
            .kube
            .node(own.name())
            .and_then(|it| drain.advance(host, &self.kube, &it, options))
        {
            Ok(pending) if pending.is_empty() => Attempt::Ready(()),
            Ok(pending) => Attempt::not_yet(short_list(&pending)),
            Err(error) => Attempt::not_yet(error),
        };
        wait(
            host,
            RetryPolicy::seconds(self.drain.timeout.as_secs()),
            &mut |text| runner.report(node, text),
            attempt,
            REMEDY,
        )
        .map_err(|error| NodeError::failed(node, format!("cannot drain the node: {}", error.cause), REMEDY))
    }

    fn delete(&self, runner: &Runner<'_>, node: &Node, own: Option<&objects::Node>) -> Result<(), NodeError> {
        match own {
            Some(own) if self.announce(runner, node, &format!("delete Node {}", own.name())) => {
                self.kube.delete_node(own.name()).map_err(failed(node))
            }
            _ => Ok(()),
        }
    }

    /// Prints an action, and returns whether to carry it out.
    fn announce(&self, runner: &Runner<'_>, node: &Node, action: &str) -> bool {
        runner.report(node, &format!("{}{action}", if runner.dry_run { "would " } else { "" }));
        !runner.dry_run
    }
}
