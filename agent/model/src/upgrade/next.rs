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
mod tests {
    use super::*;
    use crate::role::etcd_version::etcd_before;
    use crate::upgrade::{Assignment, Machine, Report, Source};

    const NEW: &str = "1.37.2-1";

    fn upgrade_spec() -> UpgradeSpec {
        let version = |text: &str| text.parse().expect("a version");
        let source = Source { url: "http://images.example/".into(), sums: "0".repeat(64) };
        let plan = Plan::new("a", NEW, version("v1.36.3"), version("v1.37.2"), source);
        let plan = Plan { workers: 2, ..plan };
        UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: 0 }
    }

    fn member(name: &str) -> NodeStatus {
        let role = match name.trim_end_matches(char::is_numeric) {
            "cp" => RoleName::ControlPlane,
            "ha" => RoleName::LoadBalancer,
            "etcd" => RoleName::Etcd,
            _ => RoleName::Worker,
        };
        let machine = Machine { role, address: [10, 0, 0, 1].into() };
        NodeStatus { ready: true, image: Some("1.36.3-1".into()), ..NodeStatus::unreported(name, &machine) }
    }

    fn cluster() -> Vec<NodeStatus> {
        ["cp1", "cp2", "cp3", "w1", "w2", "w3"].map(member).into()
    }

    fn set_done(member: &mut NodeStatus, done: Done) {
        member.report = Some(Report { plan: "a".into(), attempt: 1, done, failed: None });
    }

    /// Simulates an upgrade in which each node completes its task immediately, and checks the invariants at each step.
    /// Returns the tasks in the order of assignment.
    fn play(upgrade_spec: &UpgradeSpec, members: &mut Vec<NodeStatus>, coordinator: &str) -> Vec<String> {
        let mut assigned = Vec::new();
        for _ in 0..200 {
            let actions = match next(upgrade_spec, members, coordinator, 0) {
                Next::Done => return assigned,
                Next::Stopped(why) => panic!("{why}"),
                Next::Actions(actions) => actions,
            };
            assert!(!actions.is_empty(), "the upgrade is stuck after {assigned:?}");
            for act in actions {
                let find = |members: &mut Vec<NodeStatus>, name: &str| {
                    members.iter().position(|m| m.name == name).expect("a node")
                };
                let assignment = |task| {
                    Some(Assignment { plan: "a".into(), attempt: 1, task, since: 0, cordoned_before: false })
                };
                match act {
                    Action::Assign(name, task) => {
                        assigned.push(format!("{name} {task:?}"));
                        let at = find(members, &name);
                        members[at].assignment = assignment(task);
                        match task {
                            Task::Stage => set_done(&mut members[at], Done::Staged),
                            Task::Etcd => set_done(&mut members[at], Done::Etcd),
                            Task::Kubeadm => set_done(&mut members[at], Done::Kubeadm),
                            Task::Boot => members[at].image = Some(upgrade_spec.plan.image.clone()),
                            Task::Drain => {}
                        }
                    }
                    Action::Renew(name) => panic!("{name}: nothing was resumed"),
                    Action::Drain(name) => {
                        let at = find(members, &name);
                        members[at].assignment = assignment(Task::Boot);
                        members[at].image = Some(upgrade_spec.plan.image.clone());
                        // After the reboot the node runs the new image's kubelet.
                        let are_new = members.iter().all(|member| member.has_new_api(&upgrade_spec.plan));
                        assert!(are_new || !upgrade_spec.plan.changes_kubernetes());
                    }
                    Action::Complete(name) => {
                        let at = find(members, &name);
                        members[at].assignment = None;
                    }
                }
                let busy = |workers| {
                    let those = members.iter().filter(|m| (m.role == RoleName::Worker) == workers);
                    those.filter(|m| m.assignment.is_some()).count()
                };
                assert!(busy(false) <= 1 && busy(true) <= 2 && (busy(false) == 0 || busy(true) == 0));
                let is_away = |m: &&NodeStatus| {
                    m.assignment.as_ref().is_some_and(|assignment| assignment.task != Task::Stage)
                };
                let zones: Vec<_> = members.iter().filter(is_away).map(|m| &m.zone).collect();
                assert!(zones.windows(2).all(|two| two[0] == two[1]), "{zones:?} after {assigned:?}");
            }
        }
        panic!("the upgrade never finishes: {assigned:?}")
    }

    #[test]
    fn control_plane_nodes_upgrade_serially_in_two_passes_then_workers_in_pairs() {
        let mut members = cluster();
        let assigned = play(&upgrade_spec(), &mut members, "cp1").join(", ");
        let (fetched, changed) = assigned.split_at(assigned.find("cp2 Kubeadm").expect("cp2 should upgrade"));
        assert_eq!(fetched, "cp1 Stage, cp2 Stage, cp3 Stage, w1 Stage, w2 Stage, w3 Stage, ");
        assert_eq!(
            changed,
            "cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, cp2 Drain, cp3 Drain, cp1 Drain, w1 Drain, w2 Drain, w3 Drain"
        );
    }

    #[test]
    fn workers_upgrade_zone_by_zone() {
        let mut members = vec![member("cp1")];
        for (n, zone) in (1..).zip([Some("b"), Some("a"), Some("b"), None, Some("a"), Some("a")]) {
            members.push(NodeStatus { zone: zone.map(str::to_owned), ..member(&format!("w{n}")) });
        }
        let assigned = play(&upgrade_spec(), &mut members, "cp1").join(", ");
        assert!(
            assigned.ends_with("w4 Drain, w2 Drain, w5 Drain, w6 Drain, w1 Drain, w3 Drain"),
            "{assigned}"
        );
    }

    #[test]
    fn no_other_node_stages_while_a_control_plane_node_does() {
        let (upgrade_spec, mut members) = (upgrade_spec(), cluster());
        let assignment =
            Assignment { plan: "a".into(), attempt: 1, task: Task::Stage, since: 0, cordoned_before: false };
        let action_count = |members: &[NodeStatus]| match next(&upgrade_spec, members, "cp1", 0) {
            Next::Actions(actions) => actions.len(),
            other => panic!("{other:?}"),
        };
        members[2].assignment = Some(assignment.clone());
        assert_eq!(action_count(&members), 0);
        members[..2].iter_mut().for_each(|member| set_done(member, Done::Staged));
        assert_eq!(action_count(&members), 0, "the last control plane node is still staging");
        set_done(&mut members[2], Done::Staged);
        members[2].assignment = None;
        assert_eq!(action_count(&members), 2);
        members[3].assignment = Some(assignment);
        assert_eq!(action_count(&members), 1);
    }

    /// The upgrade stopped during the kubeadm pass. The control plane nodes are reverted, and no node reboots.
    #[test]
    fn kubernetes_downgrade_starts_with_the_control_plane_nodes() {
        let mut upgrade_spec = upgrade_spec();
        let plan = &mut upgrade_spec.plan;
        (plan.from, plan.kubernetes, plan.is_rollback) = (plan.kubernetes, plan.from, true);
        plan.image = "1.36.3-1".into();
        let mut members = cluster();
        assert_eq!(
            next(&upgrade_spec, &members, "cp1", 0),
            Next::Actions(Vec::new()),
            "each node should check for the previous image without an assignment"
        );
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        let assigned = play(&upgrade_spec, &mut members, "cp1").join(", ");
        assert_eq!(assigned, "cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm");
        // After a patch upgrade, all nodes may already run the new image when the rollback starts.
        members.iter_mut().for_each(|member| {
            member.image = Some(NEW.into());
            set_done(member, Done::Staged);
        });
        let next = next(&upgrade_spec, &members, "cp1", 0);
        assert_eq!(next, Next::Actions(vec![Action::Assign("cp2".into(), Task::Kubeadm)]));
    }

    #[test]
    fn hosts_without_a_node_upgrade_first_and_the_vip_owner_after_its_peer() {
        let mut members = cluster();
        members.extend(["etcd1", "etcd2", "ha1", "ha2"].map(member));
        members[8].has_vip = true;
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        members[6].image = None;
        members[6].report = None;
        assert_eq!(
            next(&upgrade_spec(), &members, "cp1", 0),
            Next::Actions(Vec::new()),
            "etcd1 has not reported yet"
        );
        let why = "etcd1: timed out after 120 minutes: waiting for the agent to report";
        assert_eq!(next(&upgrade_spec(), &members, "cp1", MAX_TASK_SECS + 1), Next::Stopped(why.into()));
        members[6].since = 10;
        assert_eq!(next(&upgrade_spec(), &members, "cp1", MAX_TASK_SECS + 1), Next::Actions(Vec::new()));
        set_done(&mut members[6], Done::Staged);
        let assigned = play(&upgrade_spec(), &mut members, "cp1").join(", ");
        assert!(
            assigned.starts_with("ha2 Boot, ha1 Boot, etcd1 Boot, etcd2 Boot, cp2 Kubeadm"),
            "{assigned}"
        );
    }

    #[test]
    fn external_etcd_is_patched_before_its_first_node_reboots() {
        let mut upgrade_spec = upgrade_spec();
        upgrade_spec.plan.etcd = Some("3.6.11-0".into());
        let assigned =
            play(&upgrade_spec, &mut ["cp1", "etcd1", "etcd2"].map(member).into(), "cp1").join(", ");
        let changed = "etcd1 Etcd, etcd2 Etcd, etcd1 Boot, etcd2 Boot, cp1 Kubeadm, cp1 Drain";
        assert_eq!(assigned, format!("etcd1 Stage, etcd2 Stage, cp1 Stage, {changed}"));
    }

    /// The etcd upgrade guide requires the patch on all members before any member moves to the next minor version.
    #[test]
    fn every_etcd_member_is_patched_before_kubeadm_first_runs() {
        let mut upgrade_spec = upgrade_spec();
        let before = etcd_before(upgrade_spec.plan.from, upgrade_spec.plan.kubernetes).expect("3.6 to 3.7");
        assert_eq!(before.to_string(), "3.6.11");
        upgrade_spec.plan.etcd = Some("3.6.11-0".into());
        let mut members = cluster();
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        let assigned = play(&upgrade_spec, &mut members, "cp1").join(", ");
        assert!(
            assigned.starts_with(
                "cp2 Etcd, cp3 Etcd, cp1 Etcd, cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, cp2 Drain"
            ),
            "{assigned}"
        );
        assert!(!assigned.contains("w1 Etcd"), "{assigned}");
    }

    #[test]
    fn outside_the_window_tasks_finish_but_none_are_assigned() {
        let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        upgrade_spec.plan.windows = vec!["22:00-04:00".parse().expect("a window")];
        let (noon, night) = (12 * 3600, 23 * 3600);
        assert_eq!(next(&upgrade_spec, &members, "cp1", noon), Next::Actions(Vec::new()));
        let assign = Action::Assign("cp2".into(), Task::Kubeadm);
        assert_eq!(next(&upgrade_spec, &members, "cp1", night), Next::Actions(vec![assign]));
        members[1].assignment = Some(Assignment {
            plan: "a".into(),
            attempt: 1,
            task: Task::Drain,
            since: 0,
            cordoned_before: false,
        });
        assert_eq!(
            next(&upgrade_spec, &members, "cp1", noon),
            Next::Actions(vec![Action::Drain("cp2".into())])
        );
    }

    #[test]
    fn same_kubernetes_version_skips_kubeadm() {
        let mut upgrade_spec = upgrade_spec();
        upgrade_spec.plan.from = upgrade_spec.plan.kubernetes;
        let mut members = cluster();
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        let assigned = play(&upgrade_spec, &mut members, "cp3").join(", ");
        assert_eq!(assigned, "cp1 Drain, cp2 Drain, cp3 Drain, w1 Drain, w2 Drain, w3 Drain");
    }

    #[test]
    fn failure_stops_the_upgrade_until_resumed_and_pause_lets_tasks_finish() {
        let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        members[3].report.as_mut().expect("a report").failed = Some("no space".into());
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Stopped("w1: no space".into()));
        upgrade_spec.attempt = 2;
        let kubeadm = Action::Assign("cp2".into(), Task::Kubeadm);
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![kubeadm]));
        members[1].assignment = Some(Assignment {
            plan: "a".into(),
            attempt: 2,
            task: Task::Drain,
            since: 0,
            cordoned_before: false,
        });
        upgrade_spec.desired_state = DesiredState::Pause;
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![Action::Drain("cp2".into())]));
        members[1].assignment.as_mut().expect("cp2 should have a task").task = Task::Boot;
        assert!(matches!(next(&upgrade_spec, &members, "cp1", MAX_TASK_SECS), Next::Actions(_)));
        let lost = next(&upgrade_spec, &members, "cp1", MAX_TASK_SECS + 1);
        let why = "cp2: timed out after 120 minutes: rebooting into the new image";
        assert_eq!(lost, Next::Stopped(why.into()));
        upgrade_spec.attempt = 3;
        assert_eq!(
            next(&upgrade_spec, &members, "cp1", MAX_TASK_SECS + 1),
            Next::Actions(vec![Action::Renew("cp2".into())])
        );
        upgrade_spec.attempt = 2;
        members[1].assignment = None;
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(Vec::new()));
    }

    #[test]
    fn state_after_automatic_rollback_mentions_the_download() {
        let (upgrade_spec, mut member) = (UpgradeSpec { attempt: 2, ..upgrade_spec() }, cluster().remove(3));
        set_done(&mut member, Done::Staged);
        member.assignment = Some(Assignment {
            plan: "a".into(),
            attempt: 2,
            task: Task::Boot,
            since: 0,
            cordoned_before: false,
        });
        assert_eq!(member.state(&upgrade_spec), "rebooting into the new image");
        member.report.as_mut().expect("a report").failed = Some("it was left again".into());
        assert!(member.state(&upgrade_spec).ends_with("may have to be downloaded again"));
    }

    #[test]
    fn aborted_or_replaced_upgrade_leaves_no_node_cordoned() {
        let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
        members.iter_mut().for_each(|member| set_done(member, Done::Staged));
        members[3].assignment = Some(Assignment {
            plan: "a".into(),
            attempt: 1,
            task: Task::Boot,
            since: 0,
            cordoned_before: false,
        });
        members[3].report.as_mut().expect("a report").failed = Some("it fell back".into());
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Stopped("w1: it fell back".into()));
        let release = Next::Actions(vec![Action::Complete("w1".into())]);
        upgrade_spec.desired_state = DesiredState::Abort;
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), release);
        members[3].assignment = None;
        assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Done);
        // A new plan also removes the stale assignment.
        members[3].assignment = Some(Assignment {
            plan: "a".into(),
            attempt: 1,
            task: Task::Boot,
            since: 0,
            cordoned_before: false,
        });
        (upgrade_spec.desired_state, upgrade_spec.plan.id) = (DesiredState::Run, "b".into());
        let Next::Actions(actions) = next(&upgrade_spec, &members, "cp1", 0) else {
            panic!("expected actions")
        };
        assert_eq!(actions, [Action::Complete("w1".into()), Action::Assign("cp1".into(), Task::Stage)]);
    }
}
