//! Decides the upgrade coordinator's next actions from the state stored in the cluster.

use super::{DesiredState, Done, NodeStatus, Plan, Task, UpgradeSpec};
use crate::role::types::RoleName;

/// The timeout for one upgrade task on one node. If the timeout expires, the upgrade stops.
///
/// A node tries to boot a new image up to three times, and each attempt can take 30 minutes. The timeout covers all
/// three attempts, plus a margin.
const MAX_TASK_SECS: u64 = 2 * 3600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Assign the task to the named node. The cluster must first pass its health checks, unless the task is
    /// [`Task::Stage`].
    Assign(String, Task),
    /// Assign the node's current task again, which restarts the task's timeout. This is needed after the operator
    /// resumes the upgrade.
    Renew(String),
    /// Evict the node's pods, then assign [`Task::Boot`] once none remain.
    Drain(String),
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
    let (skipped, members): (Vec<NodeStatus>, Vec<NodeStatus>) =
        members.iter().cloned().partition(|member| member.is_skipped(plan));
    // Take the task away from a newly skipped worker first, so that the worker does not stay cordoned.
    if let Some(member) = skipped.into_iter().find(|member| member.assignment.is_some()) {
        return Next::Actions(vec![Action::Complete(member.name)]);
    }
    let members = members.as_slice();
    let fault = members
        .iter()
        .find_map(|member| Some(format!("{}: {}", member.name, member.fault(upgrade_spec, now)?)));
    if let Some(why) = fault.filter(|_| upgrade_spec.desired_state != DesiredState::Abort) {
        return Next::Stopped(why);
    }
    let mut actions: Vec<Action> =
        members.iter().filter_map(|member| action_for_assignment(upgrade_spec, member, now)).collect();
    let at_work = members.iter().filter(|member| member.assignment(plan).is_some()).count();
    if upgrade_spec.desired_state != DesiredState::Run {
        return if at_work == 0 && upgrade_spec.desired_state == DesiredState::Abort {
            Next::Done
        } else {
            Next::Actions(actions)
        };
    }
    let behind: Vec<&NodeStatus> = members.iter().filter(|member| !member.is_upgraded(plan)).collect();
    if behind.is_empty() && at_work == 0 {
        return Next::Done;
    }
    // Stage the image on all nodes before upgrading any, because some node may lack the disk space.
    if behind.iter().any(|member| member.done(plan) < Done::Staged) {
        actions.extend(staging_actions(plan, &behind, at_work));
        return Next::Actions(actions);
    }
    if !plan.is_open(now) {
        return Next::Actions(actions);
    }
    if let Some((name, task)) = next_serial_task(plan, members, coordinator) {
        // Serial tasks run one at a time, and never while a worker has a task.
        if at_work == 0 {
            actions.push(Action::Assign(name, task));
        }
    } else {
        let free = plan.workers.saturating_sub(at_work);
        // Upgrade one zone at a time: replicas spread across zones tolerate the loss of one zone, not two.
        let busy = members.iter().find(|member| member.assignment(plan).is_some());
        let zone = busy.map(|member| &member.zone).or_else(|| behind.iter().map(|member| &member.zone).min());
        let waiting =
            behind.iter().filter(|member| member.assignment(plan).is_none() && Some(&member.zone) == zone);
        actions.extend(waiting.take(free).map(|member| Action::Assign(member.name.clone(), Task::Drain)));
    }
    Next::Actions(actions)
}

/// Selects the next nodes to stage the image, and returns their assignments. To stage an image is to download it to the
/// inactive A/B slot.
///
/// Staging competes with etcd for disk I/O, so control plane nodes and external etcd nodes stage one at a time. While
/// one of them is staging, no other node stages. Workers and load balancers stage in parallel, up to [`Plan::workers`]
/// at a time.
fn staging_actions(plan: &Plan, behind: &[&NodeStatus], at_work: usize) -> Vec<Action> {
    if plan.is_rollback {
        // A rollback downloads nothing. Each node checks on its own that it still has the previous image.
        return Vec::new();
    }
    let is_critical = |member: &NodeStatus| matches!(member.role, RoleName::ControlPlane | RoleName::Etcd);
    // Skip hosts that have not reported yet: they would not receive the assignment either.
    let waiting = behind.iter().filter(|member| {
        member.done(plan) < Done::Staged && member.assignment(plan).is_none() && member.image.is_some()
    });
    let (mut needed, others): (Vec<&NodeStatus>, Vec<&NodeStatus>) =
        waiting.copied().partition(|it| is_critical(it));
    // External etcd nodes go first, because they check that the update contains the etcd binary they need.
    needed.sort_by_key(|member| member.role != RoleName::Etcd);
    let is_alone = behind.iter().any(|member| member.assignment(plan).is_some() && is_critical(member));
    let free = match needed.len() {
        _ if is_alone || behind.iter().any(|it| it.role == RoleName::Etcd && it.image.is_none()) => 0,
        0 => plan.workers.saturating_sub(at_work),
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
    // Upgrade the VIP owner last, so that a faulty image shows up first on a standby load balancer.
    let mut balancers: Vec<&NodeStatus> = with(RoleName::LoadBalancer).collect();
    balancers.sort_by_key(|member| member.has_vip);
    let mut planes: Vec<&NodeStatus> = with(RoleName::ControlPlane).collect();
    planes.sort_by_key(|member| member.name == coordinator);
    let plane =
        |task, is_behind: &dyn Fn(&NodeStatus) -> bool| Some((*planes.iter().find(|m| is_behind(m))?, task));
    let boot =
        |those: &[&'a NodeStatus]| Some((*those.iter().find(|m| !m.runs_target_image(plan))?, Task::Boot));
    let external: Vec<&NodeStatus> = with(RoleName::Etcd).collect();
    let etcd_hosts = if external.is_empty() { &planes } else { &external };
    let unpatched = etcd_hosts
        .iter()
        .find(|m| plan.etcd.is_some() && !m.runs_target_image(plan) && m.done(plan) < Done::Etcd);
    let next = boot(&balancers).or(unpatched.map(|member| (*member, Task::Etcd))).or_else(|| boot(&external));
    // Version skew policy: a kubelet must not be newer than any API server that it connects to.
    let next = next.or_else(|| plane(Task::Kubeadm, &|m| plan.changes_kubernetes() && !m.has_new_api(plan)));
    let next = next.or_else(|| plane(Task::Drain, &|m| !m.runs_target_image(plan)));
    next.map(|(member, task)| (member.name.clone(), task))
}

impl NodeStatus {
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
            // node must report unprompted: in a rollback, or if its image version is still unknown.
            None => {
                let is_silent = self.done(plan) < Done::Staged && (plan.is_rollback || self.image.is_none());
                (is_silent && !self.is_upgraded(plan)).then_some(self.since.max(upgrade_spec.since))
            }
        };
        since.is_some_and(|since| now.saturating_sub(since) > MAX_TASK_SECS)
    }
}

/// Returns the action that the coordinator must take for the task currently assigned to `member`, if any.
fn action_for_assignment(upgrade_spec: &UpgradeSpec, member: &NodeStatus, now: u64) -> Option<Action> {
    let plan = &upgrade_spec.plan;
    let assignment = member.assignment.as_ref()?;
    // Remove an assignment left by an earlier plan. During an abort, also remove a failed or timed-out assignment.
    if assignment.plan != plan.id
        || (upgrade_spec.desired_state == DesiredState::Abort && member.fault(upgrade_spec, now).is_some())
    {
        return Some(Action::Complete(member.name.clone()));
    }
    if assignment.attempt != upgrade_spec.attempt {
        return Some(Action::Renew(member.name.clone()));
    }
    let is_done = match assignment.task {
        Task::Drain => return Some(Action::Drain(member.name.clone())),
        // Staging does not disrupt the node, so its readiness is irrelevant.
        Task::Stage => member.done(plan) >= Done::Staged,
        Task::Etcd => member.done(plan) >= Done::Etcd && member.ready,
        Task::Kubeadm => member.has_new_api(plan) && member.ready,
        Task::Boot => member.runs_target_image(plan) && member.ready,
    };
    is_done.then(|| Action::Complete(member.name.clone()))
}

#[cfg(test)]
mod tests;
