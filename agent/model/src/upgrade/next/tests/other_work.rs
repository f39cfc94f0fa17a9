//! Tests of the coordinator's decisions in a configuration change and in a rolling reboot.

use super::*;
use crate::config::change::Class;
use crate::upgrade::{Apply, Target, Targets};

fn apply(targets: Targets) -> Work {
    Work::Apply(Apply { targets, ..Apply::default() })
}

fn rollout(work: fn(Targets) -> Work, targets: &[(&str, Class)]) -> UpgradeSpec {
    let targets =
        targets.iter().map(|&(name, class)| (name.to_owned(), Target { class, ..Target::default() }));
    let upgrade = upgrade_spec();
    UpgradeSpec { plan: Plan::new("a", upgrade.plan.kubernetes, work(targets.collect())), ..upgrade }
}

/// Returns the first task of each node, with the nodes that start together on one line.
fn batches(spec: &UpgradeSpec, mut members: Vec<NodeStatus>) -> Vec<String> {
    let mut lines = Vec::new();
    while let Next::Actions(actions) = next(spec, &members, "cp1", 0) {
        assert!(!actions.is_empty(), "the rollout is stuck after {lines:?}");
        let started = actions.into_iter().map(|action| {
            let Action::Assign(name, task) = action else { panic!("{action:?}") };
            set_done(members.iter_mut().find(|it| it.name == name).unwrap(), Done::Confirmed);
            format!("{name} {task:?}")
        });
        lines.push(Vec::from_iter(started).join(", "));
    }
    lines
}

#[test]
fn only_targets_get_a_task_and_only_disruptive_classes_drain() {
    let targets = [
        ("cp1", Class::Restart),
        ("cp3", Class::Reboot),
        ("ha1", Class::Reboot),
        ("w2", Class::Drain),
        ("w3", Class::Restart),
    ];
    let members = [cluster(), vec![member("ha1"), member("ha2")]].concat();
    assert_eq!(
        batches(&rollout(apply, &targets), members),
        ["ha1 Apply", "cp3 Drain", "cp1 Apply", "w2 Drain", "w3 Apply"]
    );
}

#[test]
fn workers_reload_together_after_one_has_succeeded() {
    let workers = |class| ["w1", "w2", "w3"].map(|name| (name, class));
    assert_eq!(
        batches(&rollout(apply, &workers(Class::Reload)), cluster()),
        ["w1 Apply", "w2 Apply, w3 Apply"]
    );
    assert_eq!(
        batches(&rollout(Work::Reboot, &workers(Class::Reboot)), cluster()),
        ["w1 Drain", "w2 Drain", "w3 Drain"]
    );
}

#[test]
fn concurrent_change_starts_on_all_targets_unless_one_has_failed() {
    let mut spec = rollout(apply, &["cp1", "cp2", "cp3"].map(|name| (name, Class::Reload)));
    assert_eq!(batches(&spec, cluster()), ["cp2 Apply", "cp3 Apply", "cp1 Apply"]);
    spec.plan.work =
        Work::Apply(Apply { targets: spec.plan.targets().clone(), concurrent: true, ..Apply::default() });
    assert_eq!(batches(&spec, cluster()), ["cp1 Apply, cp2 Apply, cp3 Apply"]);
    let mut members = cluster();
    members[2].report = Some(Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Nothing,
        failed: Some("disk full".into()),
        check: None,
    });
    assert_eq!(batches(&UpgradeSpec { attempt: 2, ..spec }, members), ["cp3 Apply", "cp1 Apply, cp2 Apply"]);
}

#[test]
fn next_node_waits_until_the_change_is_verified_and_committed() {
    let spec = rollout(apply, &[("cp2", Class::Restart), ("cp3", Class::Restart)]);
    for (task, done, ready, expected) in [
        (Task::Apply, Done::Nothing, true, None),
        (Task::Apply, Done::Applied, false, None),
        (Task::Apply, Done::Applied, true, Some(Action::Verify("cp2".into()))),
        (Task::Confirm, Done::Applied, true, None),
        (Task::Confirm, Done::Confirmed, true, Some(Action::Complete("cp2".into()))),
        (Task::Revert, Done::Applied, true, None),
    ] {
        let mut members = cluster();
        (members[1].assignment, members[1].ready) = (Some(Assignment::new("a", 1, task, 0)), ready);
        set_done(&mut members[1], done);
        assert_eq!(
            next(&spec, &members, "cp1", 0),
            Next::Actions(Vec::from_iter(expected)),
            "{task:?} {done:?}"
        );
    }
}

#[test]
fn reverted_node_is_uncordoned_and_is_retried_after_a_resume() {
    let (spec, mut members) = (rollout(apply, &[("w1", Class::Drain), ("w2", Class::Drain)]), cluster());
    members[3].assignment = Some(Assignment::new("a", 1, Task::Apply, 0));
    members[3].report = Some(Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Nothing,
        failed: Some("crashed".into()),
        check: None,
    });
    assert_eq!(before_stop(&spec, &members, 0), Some(vec![Action::Complete("w1".into())]));
    members[3].assignment = None;
    assert_eq!(
        (next(&spec, &members, "cp1", 0), before_stop(&spec, &members, 0)),
        (Next::Stopped("w1: crashed".into()), None)
    );
    assert_eq!(batches(&UpgradeSpec { attempt: 2, ..spec }, members), ["w1 Drain", "w2 Drain"]);
}

#[test]
fn failed_node_goes_first_and_alone_after_a_resume() {
    let targets = ["cp1", "cp2", "cp3", "w1", "w2", "w3"].map(|name| (name, Class::Restart));
    let mut spec = UpgradeSpec { attempt: 2, ..rollout(apply, &targets) };
    spec.plan.workers = 3;
    let after_failure_of = |index: usize| {
        let mut members = cluster();
        members[index].report = Some(Report {
            check: None,
            plan: "a".into(),
            attempt: 1,
            done: Done::Nothing,
            failed: Some("crashed".into()),
        });
        batches(&spec, members)
    };
    assert_eq!(after_failure_of(0)[0], "cp1 Apply", "the coordinator would otherwise be last");
    assert_eq!(after_failure_of(5)[3..], ["w3 Apply", "w1 Apply, w2 Apply"]);
}

#[test]
fn node_that_is_unhealthy_after_its_reboot_is_checked_again_or_released_by_an_abort() {
    let (spec, mut members) =
        (rollout(Work::Reboot, &[("w1", Class::Reboot), ("w2", Class::Reboot)]), cluster());
    members[3].assignment = Some(Assignment::new("a", 1, Task::Apply, 0));
    set_done(&mut members[3], Done::Applied);
    let actions = |spec: UpgradeSpec| next(&spec, &members, "cp1", 0);
    assert_eq!(
        actions(UpgradeSpec { attempt: 2, ..spec.clone() }),
        Next::Actions(vec![Action::Renew("w1".into())])
    );
    assert_eq!(
        actions(UpgradeSpec { desired_state: DesiredState::Abort, ..spec }),
        Next::Actions(vec![Action::Complete("w1".into())])
    );
}
