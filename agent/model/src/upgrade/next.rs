//! Decides the upgrade coordinator's next actions from the state stored in the cluster.

use super::{DesiredState, Done, Kind, NodeStatus, Plan, Task, UpgradeSpec};
use crate::role::types::RoleName;

/// The timeout for one upgrade task on one node. If the timeout expires, the upgrade stops.
///
/// A node tries to boot a new image up to three times, and each attempt can take 30 minutes. The timeout covers all
/// three attempts, plus a margin.
pub const MAX_TASK_SECS: u64 = 2 * 3600;
/// How long a rollback waits for the first report of a node that is not ready. A working agent finds a new plan within
/// 80 seconds.
const ROLLBACK_REPORT_SECS: u64 = 180;
/// Replaces [`ROLLBACK_REPORT_SECS`] for a ready node, whose report may only be delayed by an API outage.
const READY_ROLLBACK_REPORT_SECS: u64 = 900;
/// How long a rollback waits for a node to finish a task of the upgrade that the rollback replaced. An abort waits
/// equally long for a node that is not ready.
const INTERRUPTED_TASK_SECS: u64 = 300;
/// The maximum number of workers that download the image at the same time, unless [`Plan::workers`] is higher. More
/// downloads would only compete for the image server's bandwidth.
pub const MAX_PARALLEL_DOWNLOADS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Assign the task to the named node. The cluster must first pass its health checks, unless the task is
    /// [`Task::Stage`].
    Assign(String, Task),
    /// Assign the node's current task again, which restarts the task's timeout. This is needed after the operator
    /// resumes the upgrade.
    Renew(String),
    /// Start the upgrade of a node again that has returned to its previous image. The node stays cordoned meanwhile.
    Retry(String),
    /// Evict the node's pods, then assign [`Plan::main_task`] once none remain.
    Drain(String),
    /// Run the health checks of a node that has changed. Then remove its assignment, or assign [`Task::Confirm`] or
    /// [`Task::Revert`].
    Verify(String),
    /// Remove the node's assignment because the task is finished or abandoned.
    Complete(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Perform all of these actions. An empty list means that the coordinator waits for the nodes.
    Actions(Vec<Action>),
    /// Stop until an operator resumes the upgrade. The message gives the node and the reason.
    Stopped(String),
    Done,
}

/// Decides what the coordinator does next. `now` is in seconds since the epoch.
///
/// `coordinator` is the name of the coordinating node. The coordinator is upgraded after the other control plane nodes,
/// because upgrading it forces another node to take over as coordinator.
pub fn next(upgrade_spec: &UpgradeSpec, members: &[NodeStatus], coordinator: &str, now: u64) -> Next {
    let plan = &upgrade_spec.plan;
    let (skipped, mut members): (Vec<NodeStatus>, Vec<NodeStatus>) =
        members.iter().cloned().partition(|member| member.is_skipped(plan));
    // Take the task away from a newly skipped worker first, so that the worker does not stay cordoned.
    if let Some(member) = skipped.into_iter().find(|member| member.assignment.is_some()) {
        return Next::Actions(vec![Action::Complete(member.name)]);
    }
    let critical: Vec<String> =
        members.iter().filter(|it| it.is_critical()).map(|it| it.name.clone()).collect();
    let left_behind = left_behind(upgrade_spec, &members, now);
    members.retain(|member| left_behind.iter().all(|(name, _)| *name != member.name));
    // A node that has failed goes first, so that the same fault cannot reach a second node.
    members.sort_by_key(|member| !member.has_failed_before(plan));
    let members = members.as_slice();
    let fault = members
        .iter()
        .find_map(|member| Some(format!("{}: {}", member.name, member.fault(upgrade_spec, now)?)));
    if let Some(why) = fault.filter(|_| upgrade_spec.desired_state != DesiredState::Abort) {
        return Next::Stopped(why);
    }
    let mut actions: Vec<Action> =
        members.iter().filter_map(|member| action_for_assignment(upgrade_spec, member, now)).collect();
    let is_at_work = |member: &&NodeStatus| {
        member.assignment(plan).is_some() || member.finishes_interrupted_task(upgrade_spec, now)
    };
    let at_work = members.iter().filter(is_at_work).count();
    if upgrade_spec.desired_state != DesiredState::Run {
        return if at_work == 0 && upgrade_spec.desired_state == DesiredState::Abort {
            Next::Done
        } else {
            Next::Actions(actions)
        };
    }
    if actions.iter().any(|action| matches!(action, Action::Retry(_))) {
        return Next::Actions(actions);
    }
    let mut behind: Vec<&NodeStatus> = members.iter().filter(|member| !member.is_upgraded(plan)).collect();
    if behind.is_empty() && at_work == 0 && actions.is_empty() {
        // The cluster's version is inconsistent until every control plane node and etcd node is rolled back.
        let critical = left_behind.into_iter().find(|(name, _)| critical.contains(name));
        return critical
            .map_or(Next::Done, |(name, why)| Next::Stopped(format!("{name}: cannot roll back: {why}")));
    }
    let is_staged = |member: &&NodeStatus| member.is_staged(plan);
    if plan.is_rollback() {
        // A rollback downloads nothing, and does not wait for all workers to confirm their previous image.
        if !behind.iter().filter(|member| member.role != RoleName::Worker).all(is_staged) {
            return Next::Actions(actions);
        }
        behind.retain(is_staged);
    } else if plan.update().is_some() && !behind.iter().all(is_staged) {
        // Stage the image on all nodes before upgrading any, because some node may lack the disk space.
        actions.extend(staging_actions(plan, &behind, at_work));
        return Next::Actions(actions);
    }
    if !plan.is_open(now) || plan.kind() == Kind::Stage {
        return Next::Actions(actions);
    }
    if plan.apply().is_some_and(|it| it.concurrent)
        && !behind.iter().any(|member| member.has_failed_before(plan))
    {
        let waiting = behind.iter().filter(|member| member.assignment.is_none());
        actions.extend(waiting.map(|member| Action::Assign(member.name.clone(), Task::Apply)));
    } else if let Some((name, task)) = next_serial_task(plan, members, coordinator) {
        // Serial tasks run one at a time, and never while a worker has a task.
        if at_work == 0 {
            actions.push(Action::Assign(name, task));
        }
    } else {
        let retried = behind.iter().find(|member| member.has_failed_before(plan));
        let (healthy, are_reloads) = plan.worker_progress(members);
        let free = retried.map_or(plan.worker_limit(healthy, are_reloads), |_| 1).saturating_sub(at_work);
        // Upgrade one zone at a time: replicas spread across zones tolerate the loss of one zone, not two.
        let busy = members.iter().find(|member| member.assignment(plan).is_some());
        let zone = busy
            .or(retried.copied())
            .map(|member| &member.zone)
            .or_else(|| behind.iter().map(|member| &member.zone).min());
        let waiting =
            behind.iter().filter(|member| member.assignment.is_none() && Some(&member.zone) == zone);
        actions.extend(
            waiting
                .take(free)
                .map(|member| Action::Assign(member.name.clone(), plan.first_task(&member.name))),
        );
    }
    Next::Actions(actions)
}

/// Returns the name of each node that a rollback must continue without, and the reason.
///
/// A control plane node or etcd node that lacks the image is not listed, so it stops the rollback before any node changes.
pub fn left_behind(upgrade_spec: &UpgradeSpec, members: &[NodeStatus], now: u64) -> Vec<(String, String)> {
    let plan = &upgrade_spec.plan;
    let is_unconfirmed = |member: &&NodeStatus| {
        plan.is_rollback()
            && member.assignment.is_none()
            && member.done(plan) < Done::Staged
            && !member.is_upgraded(plan)
            && !member.is_skipped(plan)
            && !(member.is_critical() && member.failed(upgrade_spec).is_some())
    };
    let reason = |member: &NodeStatus| {
        let timeout = if member.ready { READY_ROLLBACK_REPORT_SECS } else { ROLLBACK_REPORT_SECS };
        let is_late = now.saturating_sub(upgrade_spec.since.max(member.since)) > timeout;
        let why = member.failed(upgrade_spec).or(is_late.then_some("the node is not responding"))?;
        Some((member.name.clone(), why.to_owned()))
    };
    members.iter().filter(is_unconfirmed).filter_map(reason).collect()
}

/// Returns the actions that wind down an upgrade that must stop, or `None` if the upgrade can stop now.
///
/// Nodes act only while the upgrade is running, so reboots in progress must finish first. Drains are cancelled.
pub fn before_stop(upgrade_spec: &UpgradeSpec, members: &[NodeStatus], now: u64) -> Option<Vec<Action>> {
    let plan = &upgrade_spec.plan;
    let mut actions = None;
    for member in members {
        let action = match member.assignment(plan).map(|assignment| assignment.task) {
            None | Some(Task::Stage) => continue,
            // The node has its previous configuration again, so it need not stay cordoned.
            Some(_) if plan.kind() == Kind::Apply && member.failed(upgrade_spec).is_some() => {
                Some(Action::Complete(member.name.clone()))
            }
            Some(_) if member.fault(upgrade_spec, now).is_some() => continue,
            // Keep this assignment, so that the node stays cordoned and the status shows why.
            Some(Task::Revert) if member.is_reverted(plan) && member.ready => continue,
            Some(Task::Drain) => Some(Action::Complete(member.name.clone())),
            Some(_) => action_for_assignment(upgrade_spec, member, now),
        };
        actions.get_or_insert_with(Vec::new).extend(action);
    }
    actions
}

/// Selects the next nodes to stage the image, and returns their assignments. To stage an image is to download it to the
/// inactive A/B slot.
///
/// Staging competes with etcd for disk I/O, and with the API servers' health checks for CPU time. Therefore only
/// workers stage in parallel, and each other node stages alone.
fn staging_actions(plan: &Plan, behind: &[&NodeStatus], at_work: usize) -> Vec<Action> {
    // Skip hosts that have not reported yet: they would not receive the assignment either.
    let waiting = behind.iter().filter(|member| {
        !member.is_staged(plan) && member.assignment(plan).is_none() && member.image.is_some()
    });
    let (mut needed, others): (Vec<&NodeStatus>, Vec<&NodeStatus>) =
        waiting.copied().partition(|it| it.role != RoleName::Worker);
    // External etcd nodes go first, because they check that the update contains the etcd binary they need.
    needed.sort_by_key(|member| member.role != RoleName::Etcd);
    let is_alone = behind.iter().any(|it| it.assignment(plan).is_some() && it.role != RoleName::Worker);
    let free = match needed.len() {
        _ if is_alone || behind.iter().any(|it| it.role == RoleName::Etcd && it.image.is_none()) => 0,
        0 => plan.workers.max(MAX_PARALLEL_DOWNLOADS).saturating_sub(at_work),
        _ => usize::from(at_work == 0),
    };
    let next = needed.into_iter().chain(others).take(free);
    next.map(|member| Action::Assign(member.name.clone(), Task::Stage)).collect()
}

/// Returns the name of the next load balancer, etcd node or control plane node to upgrade, and the task to assign.
///
/// These nodes are upgraded one at a time. Returns `None` once they are all upgraded.
fn next_serial_task<'a>(plan: &Plan, members: &'a [NodeStatus], coordinator: &str) -> Option<(String, Task)> {
    let with = |role: RoleName| members.iter().filter(move |member| member.role == role);
    // Roll back a failing node first: the rollback may repair it, and the other nodes cannot restart without it.
    let can_wait = |member: &NodeStatus| !plan.is_rollback() || (member.ready && !member.has_failing_server);
    // Upgrade the VIP owner last, so that a faulty image shows up first on a standby load balancer.
    let mut balancers: Vec<&NodeStatus> = with(RoleName::LoadBalancer).collect();
    balancers.sort_by_key(|member| (can_wait(member), !member.has_failed_before(plan), member.has_vip));
    let mut planes: Vec<&NodeStatus> = with(RoleName::ControlPlane).collect();
    planes.sort_by_key(|member| {
        (can_wait(member), !member.has_failed_before(plan), member.name == coordinator)
    });
    let boot =
        |those: &[&'a NodeStatus]| Some((*those.iter().find(|m| !m.has_changed(plan))?, plan.main_task()));
    let mut external: Vec<&NodeStatus> = with(RoleName::Etcd).collect();
    external.sort_by_key(|member| can_wait(member));
    let etcd_hosts = if external.is_empty() { &planes } else { &external };
    let unpatched = etcd_hosts
        .iter()
        .find(|m| plan.etcd_patch().is_some() && !m.runs_target_image(plan) && m.done(plan) < Done::Etcd);
    let next = boot(&balancers).or(unpatched.map(|member| (*member, Task::Etcd))).or_else(|| boot(&external));
    let kubeadm = planes.iter().find(|m| !m.has_run_kubeadm(plan)).map(|m| (*m, Task::Kubeadm));
    let change = planes.iter().find(|m| !m.has_changed(plan)).map(|m| (*m, plan.first_task(&m.name)));
    // An upgrade changes the cluster's objects after the control plane nodes, and a rollback before them.
    let next = next.or(if plan.is_rollback() { kubeadm.or(change) } else { change.or(kubeadm) });
    next.map(|(member, task)| (member.name.clone(), task))
}

impl NodeStatus {
    /// Whether the node has reported an error in any attempt of `plan`, and has made no progress since.
    fn has_failed_before(&self, plan: &Plan) -> bool {
        self.report(plan).is_some_and(|report| report.failed.is_some())
    }

    /// Whether the node runs an API server or an etcd member.
    pub fn is_critical(&self) -> bool {
        matches!(self.role, RoleName::ControlPlane | RoleName::Etcd)
    }

    /// Whether the node may still be working on a task of the upgrade that this rollback replaced. For example, the
    /// node may be rebooting into the new image while its label still shows the previous image.
    fn finishes_interrupted_task(&self, upgrade_spec: &UpgradeSpec, now: u64) -> bool {
        let plan = &upgrade_spec.plan;
        let Some(assignment) = self.assignment.as_ref().filter(|it| it.plan != plan.id) else { return false };
        let has_ended = self.report.as_ref().is_some_and(|report| {
            report.plan == plan.id || (report.attempt == assignment.attempt && report.failed.is_some())
        });
        plan.is_rollback()
            && matches!(assignment.task, Task::Etcd | Task::Kubeadm | Task::Boot | Task::Revert)
            && !has_ended
            && now.saturating_sub(upgrade_spec.since) <= INTERRUPTED_TASK_SECS
    }

    /// Returns this node's upgrade failure: either the error that the node reported, or a timeout message. Returns
    /// `None` if the node has not failed.
    fn fault(&self, upgrade_spec: &UpgradeSpec, now: u64) -> Option<String> {
        let lost = || format!("timed out after {} minutes: {}", MAX_TASK_SECS / 60, self.state(upgrade_spec));
        self.failed(upgrade_spec).map(str::to_owned).or_else(|| self.timed_out(upgrade_spec, now).then(lost))
    }

    /// Whether the node has taken too long to finish its task or to send its first progress report.
    ///
    /// Drains are not checked here, because they have a separate timeout.
    fn timed_out(&self, upgrade_spec: &UpgradeSpec, now: u64) -> bool {
        let plan = &upgrade_spec.plan;
        let since = match self.assignment(plan) {
            Some(assignment) => (assignment.attempt == upgrade_spec.attempt
                && assignment.task != Task::Drain)
                .then_some(assignment.since),
            // A node that is waiting to be assigned the staging task never times out. The timeout applies only if the
            // node must report unprompted, because its image version is still unknown.
            None => {
                let is_silent =
                    plan.image().is_some() && self.done(plan) < Done::Staged && self.image.is_none();
                is_silent.then_some(self.since.max(upgrade_spec.since))
            }
        };
        since.is_some_and(|since| now.saturating_sub(since) > MAX_TASK_SECS)
    }
}

/// Returns the action that the coordinator must take for the task currently assigned to `member`, if any.
fn action_for_assignment(upgrade_spec: &UpgradeSpec, member: &NodeStatus, now: u64) -> Option<Action> {
    let plan = &upgrade_spec.plan;
    let assignment = member.assignment.as_ref()?;
    let name = || member.name.clone();
    if assignment.plan != plan.id {
        return (!member.finishes_interrupted_task(upgrade_spec, now)).then(|| Action::Complete(name()));
    }
    let is_resumed = assignment.attempt != upgrade_spec.attempt;
    let is_cancelled = upgrade_spec.desired_state == DesiredState::Abort
        && (matches!(assignment.task, Task::Stage | Task::Drain)
            || is_resumed
            || (plan.kind() == Kind::Reboot && member.has_changed(plan))
            || member.fault(upgrade_spec, now).is_some()
            || (!member.ready && now.saturating_sub(assignment.since) > INTERRUPTED_TASK_SECS));
    let has_rebooted = member.runs_target_image(plan) && member.ready;
    let is_done = match assignment.task {
        _ if is_cancelled => true,
        Task::Revert if is_resumed && member.is_reverted(plan) => {
            let may_start = upgrade_spec.desired_state == DesiredState::Run && plan.is_open(now);
            return may_start.then(|| Action::Retry(name()));
        }
        Task::Drain if member.runs_target_image(plan) => true,
        // The node has fallen back to its previous image, so it must reboot first.
        Task::Kubeadm if !plan.is_rollback() && !member.runs_target_image(plan) => true,
        _ if is_resumed => return Some(Action::Renew(name())),
        Task::Drain => return Some(Action::Drain(name())),
        // Staging does not disrupt the node, so its readiness is irrelevant.
        Task::Stage => member.done(plan) >= Done::Staged,
        Task::Etcd => member.done(plan) >= Done::Etcd && member.ready,
        // In a rollback, the node may have a fault that only its reboot can repair.
        Task::Kubeadm => member.has_run_kubeadm(plan) && (member.ready || plan.is_rollback()),
        Task::Boot if has_rebooted && (assignment.baseline.is_some() || member.awaits_verdict(plan)) => {
            return Some(Action::Verify(name()));
        }
        Task::Boot => has_rebooted,
        Task::Revert => member.is_reverted(plan) && member.ready,
        Task::Apply if member.done(plan) >= Done::Applied && member.ready => {
            return Some(Action::Verify(name()));
        }
        Task::Apply => false,
        Task::Confirm => member.has_changed(plan),
    };
    is_done.then(|| Action::Complete(name()))
}

#[cfg(test)]
mod tests;
