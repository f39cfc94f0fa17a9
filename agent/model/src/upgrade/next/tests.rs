//! Tests of the coordinator's decisions.

mod other_work;
mod ramp;

use super::*;
use crate::role::etcd_version::etcd_before;
use crate::upgrade::{Assignment, Baseline, Machine, Report, Rollback, Source, Upgrade, Work};

const NEW: &str = "1.37.2-1";

fn version(text: &str) -> crate::role::types::KubernetesVersion {
    text.parse().expect("a version")
}

fn with_etcd_patch() -> UpgradeSpec {
    let mut spec = upgrade_spec();
    spec.plan.update_mut().unwrap().etcd = Some("3.6.11-0".into());
    spec
}

fn rollback_from(from: &str) -> UpgradeSpec {
    let work = Work::Rollback(Rollback { image: "1.36.3-1".into(), faulty: NEW.into(), from: version(from) });
    let spec = upgrade_spec();
    UpgradeSpec { plan: Plan { work, kubernetes: version("v1.36.3"), ..spec.plan }, ..spec }
}

fn upgrade_spec() -> UpgradeSpec {
    let source = Source { url: "http://images.example/".into(), sums: "0".repeat(64) };
    let plan =
        Plan::new("a", version("v1.37.2"), Work::Upgrade(Upgrade::new(NEW, source, version("v1.36.3"))));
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
    member.report = Some(Report { plan: "a".into(), attempt: 1, done, failed: None, check: None });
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
            let assignment = |task| Some(Assignment::new("a", 1, task, 0));
            match act {
                Action::Assign(name, task) => {
                    assigned.push(format!("{name} {task:?}"));
                    let at = find(members, &name);
                    members[at].assignment = assignment(task);
                    match task {
                        Task::Stage => set_done(&mut members[at], Done::Staged),
                        Task::Etcd => set_done(&mut members[at], Done::Etcd),
                        Task::Kubeadm => set_done(&mut members[at], Done::Kubeadm),
                        Task::Boot => members[at].image = upgrade_spec.plan.image().map(Into::into),
                        Task::Drain | Task::Revert => {}
                        Task::Apply | Task::Confirm => panic!("{name}: {task:?} is not part of an upgrade"),
                    }
                }
                Action::Verify(name) => panic!("{name}: no baseline was recorded"),
                Action::Renew(name) | Action::Retry(name) => panic!("{name}: nothing was resumed"),
                Action::Drain(name) => {
                    let at = find(members, &name);
                    members[at].assignment = assignment(Task::Boot);
                    members[at].image = upgrade_spec.plan.image().map(Into::into);
                    // A worker's kubelet must not be newer than any API server, and needs kubeadm's configuration.
                    let is_ready = |it: &NodeStatus| !it.is_critical() || it.is_upgraded(&upgrade_spec.plan);
                    assert!(members[at].is_critical() || members.iter().all(is_ready));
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
            assert!(busy(false) <= 1 && (busy(false) == 0 || busy(true) == 0));
            let is_away = |m: &&NodeStatus| {
                m.assignment.as_ref().is_some_and(|assignment| assignment.task != Task::Stage)
            };
            let zones: Vec<_> = members.iter().filter(is_away).map(|m| &m.zone).collect();
            assert!(
                zones.len() <= 2 && zones.windows(2).all(|two| two[0] == two[1]),
                "{zones:?} after {assigned:?}"
            );
        }
    }
    panic!("the upgrade never finishes: {assigned:?}")
}

#[test]
fn control_plane_nodes_reboot_then_run_kubeadm_then_workers_upgrade_in_pairs() {
    let mut members = cluster();
    let assigned = play(&upgrade_spec(), &mut members, "cp1").join(", ");
    let (fetched, changed) = assigned.split_at(assigned.find("cp2 Drain").expect("cp2 should upgrade"));
    assert_eq!(fetched, "cp1 Stage, cp2 Stage, cp3 Stage, w1 Stage, w2 Stage, w3 Stage, ");
    assert_eq!(
        changed,
        "cp2 Drain, cp3 Drain, cp1 Drain, cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, w1 Drain, w2 Drain, w3 Drain"
    );
}

#[test]
fn upgrade_continues_from_what_an_aborted_upgrade_or_release_0_5_has_done() {
    let mut members = Vec::from(["cp1", "cp2", "w1"].map(member));
    members[..2].iter_mut().for_each(|it| it.image = Some(NEW.into()));
    assert_eq!(members[0].state(&upgrade_spec()), "running the new image, waiting to run kubeadm");
    assert_eq!(
        play(&upgrade_spec(), &mut members, "cp1"),
        ["w1 Stage", "cp2 Kubeadm", "cp1 Kubeadm", "w1 Drain"]
    );

    let mut members = Vec::from(["cp1", "cp2"].map(member));
    members.iter_mut().for_each(|it| set_done(it, Done::Kubeadm));
    members[1].image = Some(NEW.into());
    assert_eq!(play(&upgrade_spec(), &mut members, "cp2"), ["cp1 Drain"]);
}

#[test]
fn node_that_falls_back_before_its_kubeadm_task_reboots_again() {
    let mut members = vec![member("cp1")];
    set_done(&mut members[0], Done::Staged);
    members[0].assignment = Some(Assignment::new("a", 1, Task::Kubeadm, 0));
    assert_eq!(play(&upgrade_spec(), &mut members, "cp1"), ["cp1 Drain", "cp1 Kubeadm"]);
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
    let assignment = Assignment::new("a", 1, Task::Stage, 0);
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
    assert_eq!(action_count(&members), 3, "staging does not depend on `workers`");
    members[3].assignment = Some(assignment);
    assert_eq!(action_count(&members), 2);
}

#[test]
fn each_load_balancer_stages_alone() {
    let mut members: Vec<_> = ["cp1", "w1", "w2", "ha1", "ha2"].map(member).into();
    // `play` checks that no other node has a task at the same time.
    let assigned = play(&upgrade_spec(), &mut members, "cp1").join(", ");
    assert!(assigned.starts_with("cp1 Stage, ha1 Stage, ha2 Stage, w1 Stage, w2 Stage"), "{assigned}");
}

/// The upgrade stopped during the kubeadm pass. The control plane nodes are reverted, and no node reboots.
#[test]
fn kubernetes_downgrade_starts_with_the_control_plane_nodes() {
    let upgrade_spec = rollback_from("v1.37.2");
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
    assert!(assigned.starts_with("ha2 Boot, ha1 Boot, etcd1 Boot, etcd2 Boot, cp2 Drain"), "{assigned}");
}

#[test]
fn external_etcd_is_patched_before_its_first_node_reboots() {
    let upgrade_spec = with_etcd_patch();
    let assigned = play(&upgrade_spec, &mut ["cp1", "etcd1", "etcd2"].map(member).into(), "cp1").join(", ");
    let changed = "etcd1 Etcd, etcd2 Etcd, etcd1 Boot, etcd2 Boot, cp1 Drain, cp1 Kubeadm";
    assert_eq!(assigned, format!("etcd1 Stage, etcd2 Stage, cp1 Stage, {changed}"));
}

/// The etcd upgrade guide requires the patch on all members before any member moves to the next minor version.
#[test]
fn every_etcd_member_is_patched_before_the_first_reboot() {
    let upgrade_spec = with_etcd_patch();
    let before = etcd_before(upgrade_spec.plan.from(), upgrade_spec.plan.kubernetes).expect("3.6 to 3.7");
    assert_eq!(before.to_string(), "3.6.11");
    let mut members = cluster();
    members.iter_mut().for_each(|member| set_done(member, Done::Staged));
    let assigned = play(&upgrade_spec, &mut members, "cp1").join(", ");
    assert!(assigned.starts_with("cp2 Etcd, cp3 Etcd, cp1 Etcd, cp2 Drain"), "{assigned}");
    assert!(!assigned.contains("w1 Etcd"), "{assigned}");
}

#[test]
fn outside_the_window_tasks_finish_but_none_are_assigned() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    members.iter_mut().for_each(|member| set_done(member, Done::Staged));
    upgrade_spec.plan.windows = vec!["22:00-04:00".parse().expect("a window")];
    let (noon, night) = (12 * 3600, 23 * 3600);
    assert_eq!(next(&upgrade_spec, &members, "cp1", noon), Next::Actions(Vec::new()));
    let assign = Action::Assign("cp2".into(), Task::Drain);
    assert_eq!(next(&upgrade_spec, &members, "cp1", night), Next::Actions(vec![assign]));
    members[1].assignment = Some(Assignment::new("a", 1, Task::Drain, 0));
    assert_eq!(next(&upgrade_spec, &members, "cp1", noon), Next::Actions(vec![Action::Drain("cp2".into())]));
}

#[test]
fn same_kubernetes_version_skips_kubeadm() {
    let mut upgrade_spec = upgrade_spec();
    upgrade_spec.plan.kubernetes = upgrade_spec.plan.from();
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
    let drain = Action::Assign("cp2".into(), Task::Drain);
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![drain]));
    members[1].assignment = Some(Assignment::new("a", 2, Task::Drain, 0));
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
    member.assignment = Some(Assignment::new("a", 2, Task::Boot, 0));
    assert_eq!(member.state(&upgrade_spec), "rebooting into the new image");
    member.report.as_mut().expect("a report").failed = Some("it was left again".into());
    assert!(member.state(&upgrade_spec).contains("may first download the image again"));
}

#[test]
fn aborted_or_replaced_upgrade_leaves_no_node_cordoned() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    members.iter_mut().for_each(|member| set_done(member, Done::Staged));
    members[3].assignment = Some(Assignment::new("a", 1, Task::Boot, 0));
    members[3].report.as_mut().expect("a report").failed = Some("it fell back".into());
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Stopped("w1: it fell back".into()));
    let release = Next::Actions(vec![Action::Complete("w1".into())]);
    upgrade_spec.desired_state = DesiredState::Abort;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), release);
    members[3].assignment = None;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Done);
    // A new plan also removes the stale assignment.
    members[3].assignment = Some(Assignment::new("a", 1, Task::Boot, 0));
    (upgrade_spec.desired_state, upgrade_spec.plan.id) = (DesiredState::Run, "b".into());
    let Next::Actions(actions) = next(&upgrade_spec, &members, "cp1", 0) else { panic!("expected actions") };
    assert_eq!(actions, [Action::Complete("w1".into()), Action::Assign("cp1".into(), Task::Stage)]);
}

#[test]
fn skipped_worker_is_released_and_neither_blocks_nor_gets_a_task() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    // A control plane node in the list is not skipped.
    upgrade_spec.plan.skip = ["w1".into(), "cp2".into()].into();
    members[3].report = Some(Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Nothing,
        failed: Some("no space".into()),
        check: None,
    });
    members[3].assignment = Some(Assignment::new("a", 1, Task::Drain, 0));
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![Action::Complete("w1".into())]));
    members[3].assignment = None;
    let assigned = play(&upgrade_spec, &mut members, "cp1").join(", ");
    assert!(assigned.ends_with("cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, w2 Drain, w3 Drain"), "{assigned}");
    assert!(!assigned.contains("w1"), "{assigned}");
    assert_eq!(members[3].state(&upgrade_spec), "skipped");
}

/// Returns a rollback to the image that [`member`] runs, and a cluster that runs the image [`NEW`].
fn rollback() -> (UpgradeSpec, Vec<NodeStatus>) {
    let (upgrade_spec, mut members) = (rollback_from("v1.36.3"), cluster());
    for member in &mut members {
        member.image = Some(NEW.into());
        set_done(member, Done::Staged);
    }
    (upgrade_spec, members)
}

#[test]
fn rollback_starts_with_the_failing_control_plane_node() {
    let (upgrade_spec, mut members) = rollback();
    members[2].has_failing_server = true;
    assert!(
        play(&upgrade_spec, &mut members, "cp1").join(", ").starts_with("cp3 Drain, cp2 Drain, cp1 Drain")
    );
}

#[test]
fn rollback_finishes_without_a_dead_worker_and_a_worker_that_lacks_the_image() {
    let (upgrade_spec, mut members) = rollback();
    (members[3].report, members[3].ready) = (None, false);
    members[4].report = Some(Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Nothing,
        failed: Some("no entry".into()),
        check: None,
    });
    assert_eq!(
        next(&upgrade_spec, &members, "cp1", 0),
        Next::Actions(vec![Action::Assign("cp2".into(), Task::Drain)])
    );
    for at in [0, 1, 2, 5] {
        members[at].image = upgrade_spec.plan.image().map(Into::into);
    }
    let late = ROLLBACK_REPORT_SECS + 1;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(Vec::new()));
    assert_eq!(next(&upgrade_spec, &members, "cp1", late), Next::Done);
    let expected = [("w1", "the node is not responding"), ("w2", "no entry")];
    assert_eq!(
        left_behind(&upgrade_spec, &members, late),
        expected.map(|(name, why)| (name.into(), why.into()))
    );

    (members[1].image, members[1].report) = (Some(NEW.into()), None);
    assert_eq!(next(&upgrade_spec, &members, "cp1", late), Next::Actions(Vec::new()), "cp2 is still Ready");
    members[1].ready = false;
    let why = "cp2: cannot roll back: the node is not responding";
    assert_eq!(next(&upgrade_spec, &members, "cp1", late), Next::Stopped(why.into()));
}

#[test]
fn rollback_stops_before_the_first_change_if_a_control_plane_node_lacks_the_image() {
    let (upgrade_spec, mut members) = rollback();
    members[0].report = Some(Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Nothing,
        failed: Some("no entry".into()),
        check: None,
    });
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Stopped("cp1: no entry".into()));
}

/// The worker's label still shows the previous image, but the worker may be booting the new image.
#[test]
fn rollback_waits_for_a_reboot_that_the_upgrade_started() {
    let (upgrade_spec, _) = rollback();
    let mut members = cluster();
    members[3].assignment = Some(Assignment::new("earlier", 1, Task::Boot, 0));
    let complete = Next::Actions(vec![Action::Complete("w1".into())]);
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(Vec::new()));
    assert_eq!(next(&upgrade_spec, &members, "cp1", INTERRUPTED_TASK_SECS + 1), complete);
    set_done(&mut members[3], Done::Staged);
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), complete);
}

#[test]
fn abort_cancels_a_drain_and_does_not_wait_for_a_dead_node() {
    let (upgrade_spec, mut members) =
        (UpgradeSpec { desired_state: DesiredState::Abort, ..upgrade_spec() }, cluster());
    members[3].assignment = Some(Assignment::new("a", 1, Task::Drain, 0));
    (members[4].assignment, members[4].ready) = (Some(Assignment::new("a", 1, Task::Boot, 0)), false);
    let complete =
        |names: &[&str]| Next::Actions(names.iter().map(|it| Action::Complete(it.to_string())).collect());
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), complete(&["w1"]));
    assert_eq!(next(&upgrade_spec, &members, "cp1", INTERRUPTED_TASK_SECS + 1), complete(&["w1", "w2"]));
}

#[test]
fn stop_waits_for_reboots_and_uncordons_the_other_workers() {
    let (mut upgrade_spec, mut members) = (upgrade_spec(), cluster());
    let baseline = Some(Baseline { image: "1.36.3-1".into(), daemon_sets: [].into(), network: true });
    for (at, task) in [(3, Task::Revert), (4, Task::Drain), (5, Task::Boot)] {
        members[at].assignment =
            Some(Assignment { baseline: baseline.clone(), ..Assignment::new("a", 1, task, 0) });
    }
    (members[3].image, members[5].image) = (Some(NEW.into()), Some(NEW.into()));
    let expected = vec![Action::Complete("w2".into()), Action::Verify("w3".into())];
    assert_eq!(before_stop(&upgrade_spec, &members, 0), Some(expected));
    (members[4].assignment, members[5].assignment) = (None, None);
    assert_eq!(before_stop(&upgrade_spec, &members, 0), Some(Vec::new()), "w1 still runs the new image");
    members[3].image = Some("1.36.3-1".into());
    assert_eq!(before_stop(&upgrade_spec, &members, 0), None);
    upgrade_spec.attempt = 2;
    assert_eq!(next(&upgrade_spec, &members, "cp1", 0), Next::Actions(vec![Action::Retry("w1".into())]));
}

#[test]
fn stage_only_assigns_nothing_but_the_downloads_of_its_targets() {
    let mut members = Vec::from(["ha1", "cp1", "cp2", "w1", "w2"].map(member));
    let plan = with_etcd_patch().plan;
    let plan = plan.stage_only(&["ha1", "cp1", "cp2", "w1"].map(String::from));
    let assigned = play(&UpgradeSpec { plan, ..upgrade_spec() }, &mut members, "cp1");
    assert_eq!(assigned, ["ha1 Stage", "cp1 Stage", "cp2 Stage", "w1 Stage"]);
}
