//! Tests of the coordinator's decisions.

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
    assert!(assigned.ends_with("w4 Drain, w2 Drain, w5 Drain, w6 Drain, w1 Drain, w3 Drain"), "{assigned}");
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
    assert!(assigned.starts_with("ha2 Boot, ha1 Boot, etcd1 Boot, etcd2 Boot, cp2 Kubeadm"), "{assigned}");
}

#[test]
fn external_etcd_is_patched_before_its_first_node_reboots() {
    let mut upgrade_spec = upgrade_spec();
    upgrade_spec.plan.etcd = Some("3.6.11-0".into());
    let assigned = play(&upgrade_spec, &mut ["cp1", "etcd1", "etcd2"].map(member).into(), "cp1").join(", ");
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
        assigned
            .starts_with("cp2 Etcd, cp3 Etcd, cp1 Etcd, cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, cp2 Drain"),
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
    assert_eq!(next(&upgrade_spec, &members, "cp1", noon), Next::Actions(vec![Action::Drain("cp2".into())]));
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
    member.assignment =
        Some(Assignment { plan: "a".into(), attempt: 2, task: Task::Boot, since: 0, cordoned_before: false });
    assert_eq!(member.state(&upgrade_spec), "rebooting into the new image");
    member.report.as_mut().expect("a report").failed = Some("it was left again".into());
    assert!(member.state(&upgrade_spec).contains("may first download the image again"));
}

#[test]
fn aborted_or_replaced_upgrade_leaves_no_node_cordoned() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    members.iter_mut().for_each(|member| set_done(member, Done::Staged));
    members[3].assignment =
        Some(Assignment { plan: "a".into(), attempt: 1, task: Task::Boot, since: 0, cordoned_before: false });
    members[3].report.as_mut().expect("a report").failed = Some("it fell back".into());
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Stopped("w1: it fell back".into()));
    let release = Next::Actions(vec![Action::Complete("w1".into())]);
    upgrade_spec.desired_state = DesiredState::Abort;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), release);
    members[3].assignment = None;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Done);
    // A new plan also removes the stale assignment.
    members[3].assignment =
        Some(Assignment { plan: "a".into(), attempt: 1, task: Task::Boot, since: 0, cordoned_before: false });
    (upgrade_spec.desired_state, upgrade_spec.plan.id) = (DesiredState::Run, "b".into());
    let Next::Actions(actions) = next(&upgrade_spec, &members, "cp1", 0) else { panic!("expected actions") };
    assert_eq!(actions, [Action::Complete("w1".into()), Action::Assign("cp1".into(), Task::Stage)]);
}

#[test]
fn skipped_worker_is_released_and_neither_blocks_nor_gets_a_task() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    // A control plane node in the list is not skipped.
    upgrade_spec.plan.skip = ["w1".into(), "cp2".into()].into();
    members[3].report =
        Some(Report { plan: "a".into(), attempt: 1, done: Done::Nothing, failed: Some("no space".into()) });
    members[3].assignment = Some(Assignment {
        plan: "a".into(),
        attempt: 1,
        task: Task::Drain,
        since: 0,
        cordoned_before: false,
    });
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![Action::Complete("w1".into())]));
    members[3].assignment = None;
    let assigned = play(&upgrade_spec, &mut members, "cp1").join(", ");
    assert!(assigned.ends_with("cp2 Drain, cp3 Drain, cp1 Drain, w2 Drain, w3 Drain"), "{assigned}");
    assert!(!assigned.contains("w1"), "{assigned}");
    assert_eq!(members[3].state(&upgrade_spec), "skipped");
}
