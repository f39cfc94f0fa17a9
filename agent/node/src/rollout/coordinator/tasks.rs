//! Performs the coordinator's actions on single nodes: assigning tasks, draining, and checking a rebooted node.

use std::time::Duration;

use super::cluster_view::{ClusterView, retryable};
use super::context::{Coordinator, Progress};
use super::node_checks::{NodeChecks, Verdict};
use crate::rollout::acknowledgement::Announcement;
use crate::rollout::etcd_leader::{LeadershipTransfer, SHORT_NOTICE};
use crate::system::events;
use crate::system::reconcile::nodes::edit_node;
use host::api::admin_client::administrator_pair;
use host::api::control_planes::set_leaving;
use host::api::drain;
use host::api::objects::Node;
use host::date;
use host::error::StepError;
use host::retry::Reason;
use model::config::change::{Class, Outage};
use model::role::types::{ProxyKind, RoleName};
use model::text::output::short_list;
use model::upgrade::{Action, Assignment, Baseline, Done, Kind, Task, UpgradeSpec};

/// How long the nodes may take to acknowledge an API server shutdown or an etcd leadership transfer.
///
/// The API server proxies and the control plane nodes poll the cluster for these announcements at least every three
/// seconds, so after this time even a node that cannot acknowledge has seen the announcement.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a drain may make no progress before it evicts all remaining pods at once. A drain timeout of less than six
/// minutes shortens this time to a third of that timeout.
const MAX_DRAIN_STALL: Duration = Duration::from_secs(120);

/// The result of one action. Each message is shown in the upgrade status.
pub enum Step {
    Done,
    /// The action is in progress, and has its own timeout.
    Waiting(String),
    /// A health check keeps the next node from starting.
    Blocked(String),
    /// The coordinator has assigned itself a reboot.
    HandOver,
    /// The upgrade must stop.
    Failed {
        node: String,
        why: String,
    },
}

impl Coordinator<'_> {
    pub(super) fn perform(
        &self,
        view: &ClusterView<'_>,
        action: Action,
        progress: &mut Progress,
    ) -> Result<Step, StepError> {
        match action {
            Action::Assign(name, task) => self.assign(view, &name, task, progress),
            Action::Renew(name) => self.renew(view, &name),
            Action::Retry(name) => self.continue_with(
                view,
                &name,
                Task::Drain,
                view.assignment_of(&name).has_cordoned().then_some(true),
            ),
            Action::Drain(name) => self.drain(view, &name, progress),
            Action::Verify(name) => self.verify(view, &name, progress),
            Action::Complete(name) => self.complete(view, &name).map(|()| Step::Done),
        }
    }

    fn check_health(&self, view: &ClusterView<'_>, name: &str, task: Task) -> Result<(), Reason> {
        let (gate, plan) = (self.gate(view), &view.upgrade_state.upgrade_spec.plan);
        match task {
            // Staging does not disrupt the cluster.
            Task::Stage => return Ok(()),
            _ if plan.is_rollback() || task == Task::Revert => gate.check_rollback(view, name, task)?,
            _ => gate.check(&view.nodes, &view.members, plan)?,
        }
        if task == Task::Drain { gate.check_component_leaders() } else { Ok(()) }
    }

    fn assign(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        task: Task,
        progress: &mut Progress,
    ) -> Result<Step, StepError> {
        if let Err(reason) = self.check_health(view, name, task) {
            progress.checks.remove(&(name.to_owned(), None));
            return Ok(Step::Blocked(reason.text));
        }
        let baseline = match self.baseline(view, name, task, progress)? {
            Ok(baseline) => baseline,
            Err(why) => return Ok(Step::Blocked(format!("{name}: {why}"))),
        };
        let cordoned_before = task == Task::Apply
            || (task == Task::Drain && view.node(name).is_some_and(|node| node.spec.unschedulable));
        log::info!("{name}: assigning task {task:?}");
        // Cordon and assign in one request. A cordoned Node without an assignment would never be uncordoned.
        let cordon = (task == Task::Drain && !cordoned_before).then_some(true);
        self.start_task(view, name, task, cordon, cordoned_before, baseline)?;
        if task == Task::Drain && view.node(name).is_some() {
            events::record_for(
                self.host,
                self.spec,
                name,
                "Draining",
                &format!("draining {name} for the {}", view.upgrade_state.upgrade_spec.plan.kind().noun()),
            );
        }
        Ok(Step::Done)
    }

    /// Records what works on the node before `task`. The inner error says what the coordinator is waiting for.
    fn baseline(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        task: Task,
        progress: &mut Progress,
    ) -> Result<Result<Option<Baseline>, String>, StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        let is_disruptive =
            task == Task::Drain || (task == Task::Apply && plan.class_of(name) > Class::Reload);
        let Some(node) = view.node(name).filter(|_| is_disruptive && !plan.is_rollback()) else {
            return Ok(Ok(None));
        };
        let key = (name.to_owned(), None);
        let checks = progress.checks.entry(key.clone()).or_insert_with(|| NodeChecks::new(self.host.now()));
        let baseline = checks.baseline(view, node, &self.role.kubernetes).map_err(retryable)?.map(Some);
        if baseline.is_ok() {
            progress.checks.remove(&key);
        }
        Ok(baseline)
    }

    /// Assigns the node's task again after a resume. If the node was uncordoned before its change, it may have new pods,
    /// so it is drained again first.
    fn renew(&self, view: &ClusterView<'_>, name: &str) -> Result<Step, StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        let (member, assignment) = (view.member(name), view.assignment_of(name));
        let is_change_pending = assignment.task == plan.main_task()
            && !member.has_changed(plan)
            && member.done(plan) != Done::Applied;
        let was_uncordoned =
            assignment.has_cordoned() && view.node(name).is_some_and(|node| !node.spec.unschedulable);
        let task = if is_change_pending && was_uncordoned { Task::Drain } else { assignment.task };
        self.continue_with(view, name, task, assignment.has_cordoned().then_some(true))
    }

    /// Replaces the node's current task with `task`, and keeps the other details of the assignment.
    fn continue_with(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        task: Task,
        cordon: Option<bool>,
    ) -> Result<Step, StepError> {
        let Assignment { cordoned_before, baseline, .. } = view.assignment_of(name).clone();
        self.start_task(view, name, task, cordon, cordoned_before, baseline)?;
        let reboots_itself =
            name == self.spec.name.as_str() && view.upgrade_state.upgrade_spec.plan.reboots(name, task);
        Ok(if reboots_itself && view.assignment_of(name).task != task { Step::HandOver } else { Step::Done })
    }

    /// Assigns `task` to the node `name`, with the current time as the start time.
    ///
    /// If the task stops the node's API server or etcd member, first moves traffic off the node.
    fn start_task(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        task: Task,
        cordon: Option<bool>,
        cordoned_before: bool,
        baseline: Option<Baseline>,
    ) -> Result<(), StepError> {
        let UpgradeSpec { plan, attempt, .. } = &view.upgrade_state.upgrade_spec;
        self.shift_traffic_from(view, name, task)?;
        let unsigned = Assignment::new(&plan.id, *attempt, task, self.host.wall_clock());
        let signer = administrator_pair(self.host, self.spec, self.role)?.into();
        let assignment = Assignment { cordoned_before, baseline, ..unsigned }.signed(name, &signer);
        let assignment = assignment.expect("a newly generated key should be able to sign");
        view.patch(name, cordon, Some(&assignment))
    }

    /// If `task` stops the API server of the node `name`, tells the proxies to stop routing new connections to it. If
    /// `task` stops the etcd leader, also transfers leadership to another member. A repeated call does not wait again.
    fn shift_traffic_from(&self, view: &ClusterView<'_>, name: &str, task: Task) -> Result<(), StepError> {
        let outage = view.upgrade_state.upgrade_spec.plan.outage(name, task);
        if outage == Outage::None {
            return Ok(());
        }
        let is_control_plane = view.member(name).role == RoleName::ControlPlane;
        let leaves = is_control_plane && set_leaving(view.client, Some(name)).map_err(retryable)?;
        let transfer = match view.etcd_of(name, self.role).filter(|_| outage == Outage::Etcd) {
            Some(leader) => LeadershipTransfer::announce(
                view.client,
                self.role,
                leader,
                self.spec.address(),
                ANNOUNCEMENT_TIMEOUT,
            )?,
            None => None,
        };
        if !leaves && transfer.is_none() {
            return Ok(());
        }
        let machines = view.upgrade_state.upgrade_spec.plan.machines.values();
        let announcement = Announcement {
            node: name,
            is_leaving: leaves,
            pause_at: transfer.as_ref().map(|it| it.at),
            control_planes: view
                .nodes
                .iter()
                .filter(|it| it.is_control_plane())
                .filter_map(Node::address)
                .collect(),
            load_balancers: machines
                .filter(|it| it.role == RoleName::LoadBalancer)
                .map(|it| it.address)
                .collect(),
            has_haproxy: self.spec.endpoint.proxy == ProxyKind::Haproxy,
        };
        let end = self.host.now() + ANNOUNCEMENT_TIMEOUT;
        // A late request must not delay a transfer beyond its pause.
        let is_acknowledged = announcement.wait(self.host, end - 2 * SHORT_NOTICE);
        match transfer {
            Some(mut transfer) => {
                if is_acknowledged {
                    transfer.bring_forward(view.client).map_err(retryable)?;
                }
                transfer.execute(view.lock)?;
            }
            None if is_acknowledged => {}
            None => self.host.sleep(end.saturating_sub(self.host.now())),
        }
        Ok(())
    }

    /// Removes the node's task assignment, and uncordons the node if the upgrade cordoned it.
    pub(super) fn complete(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        log::info!("{name}: clearing its upgrade task assignment at {}", date(self.host));
        view.patch(name, view.assignment_of(name).has_cordoned().then_some(false), None)
    }

    /// Evicts the node's pods. Once all of them are gone, assigns the plan's main task to the node.
    fn drain(&self, view: &ClusterView<'_>, name: &str, progress: &mut Progress) -> Result<Step, StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        let assignment = view.assignment_of(name);
        let node = view.node(name).expect("a node that is being drained should have a Node object");
        let timeout = Duration::from_secs(plan.drain * 60);
        let options = drain::Options {
            max_stall: MAX_DRAIN_STALL.min(timeout / 3),
            force: plan.force_drain.contains(name),
        };
        // The kubelet of a failed node may never confirm that its pods have terminated, so a rollback does not wait.
        let remaining = if plan.is_rollback() && (!node.is_ready() || view.member(name).has_failing_server) {
            Vec::new()
        } else {
            let key = (name.to_owned(), assignment.since);
            let is_first_poll = !progress.drains.contains_key(&key);
            let drain = progress.drains.entry(key).or_default();
            drain.is_repair = plan.is_rollback();
            let remaining =
                drain.advance(view.client.host(), view.client, node, options).map_err(retryable)?;
            // The nodes acknowledge while the pods terminate. Try only once: each attempt to transfer etcd's
            // leadership pauses the API servers.
            if is_first_poll && !remaining.is_empty() {
                self.shift_traffic_from(view, name, plan.main_task())?;
            }
            remaining
        };
        let (timeout_summary, why) = if !remaining.is_empty() {
            // Keep the status short, because every node polls it.
            ("drain timed out", short_list(&remaining))
        } else if node.is_control_plane()
            // Another node may have failed during the drain. Rebooting this node too would cost etcd its quorum.
            && let Err(reason) = self.check_health(view, name, Task::Boot)
        {
            ("health checks still block the reboot", reason.text)
        } else {
            return self.continue_with(view, name, plan.main_task(), None);
        };
        if self.host.wall_clock().saturating_sub(assignment.since) < timeout.as_secs() {
            return Ok(Step::Waiting(format!("{name}: {why}")));
        }
        self.complete(view, name)?;
        let why = format!("{name}: {timeout_summary} after {} minutes: {why}", plan.drain);
        Ok(Step::Failed { node: name.to_owned(), why })
    }

    /// Confirms the configuration of a healthy node, or completes the node's task in any other kind of work.
    fn accept(&self, view: &ClusterView<'_>, name: &str) -> Result<Step, StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        if !plan.changes_image() && self.gate(view).has_failing_server(view, name) {
            return Ok(Step::Waiting(format!("{name}: the API server or the etcd member is not ready")));
        }
        if plan.kind() != Kind::Apply {
            return self.complete(view, name).map(|()| Step::Done);
        }
        if let Some(target) = plan.targets().get(name).filter(|target| !target.edit.is_empty()) {
            edit_node(view.client, name, &target.edit).map_err(retryable)?;
        }
        self.continue_with(view, name, Task::Confirm, None)
    }

    /// Checks a node after its change. If the checks time out, returns the node to its previous image or configuration,
    /// and stops the rollout.
    fn verify(&self, view: &ClusterView<'_>, name: &str, progress: &mut Progress) -> Result<Step, StepError> {
        let assignment = view.assignment_of(name);
        let work = view.upgrade_state.upgrade_spec.plan.kind();
        let key = (name.to_owned(), Some(assignment.since));
        let checks = progress.checks.entry(key).or_insert_with(|| NodeChecks::new(self.host.now()));
        match checks.verify(view, name, &self.role.kubernetes).map_err(retryable)? {
            Verdict::Healthy => self.accept(view, name),
            Verdict::Pending(why) => Ok(Step::Waiting(format!("{name}: {why}"))),
            // A load balancer or an external etcd node has no signed record of its previous image.
            Verdict::Harmed(why) if work != Kind::Apply && view.node(name).is_none() => Ok(Step::Failed {
                node: name.to_owned(),
                why: format!("{name}: {why}; run `kindling node status {name}`"),
            }),
            // A reboot cannot be undone. The node keeps its task, so that a resumed rollout checks it again first.
            Verdict::Harmed(why) if work == Kind::Reboot => Ok(Step::Failed {
                node: name.to_owned(),
                why: format!(
                    "{name}: {why}; the node stays cordoned until the rollout is resumed or aborted, unless pods can run nowhere else"
                ),
            }),
            Verdict::Harmed(why) => {
                if work == Kind::Upgrade
                    && let Err(reason) = self.check_health(view, name, Task::Revert)
                {
                    let blocker = reason.text;
                    return Ok(Step::Blocked(format!(
                        "{name}: {why}; cannot return to the previous image: {blocker}"
                    )));
                }
                self.schedule_stop(view, &format!("{name}: {why}"))?;
                // A node that was uncordoned for its pods must take them back after the revert.
                self.continue_with(view, name, Task::Revert, None)
            }
        }
    }
}
