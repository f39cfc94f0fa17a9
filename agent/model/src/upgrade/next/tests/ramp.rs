//! Tests of `--workers` with a percentage.

use super::*;
use crate::upgrade::Ramp;

fn ramped(max_workers: usize, workers: usize, zones: usize) -> (UpgradeSpec, Vec<NodeStatus>) {
    let mut spec = upgrade_spec();
    (spec.plan.workers, spec.plan.ramp) = (1, Some(Ramp::up_to(max_workers)));
    let worker = |n: usize| {
        let mut worker = NodeStatus { zone: Some((n % zones).to_string()), ..member(&format!("w{n}")) };
        set_done(&mut worker, Done::Staged);
        worker
    };
    (spec, (0..workers).map(worker).collect())
}

/// Returns the positions of the workers that would start now.
fn starting(spec: &UpgradeSpec, members: &[NodeStatus]) -> Vec<usize> {
    let Next::Actions(actions) = next(spec, members, "cp1", 0) else { return Vec::new() };
    let position = |action: &Action| match action {
        Action::Assign(name, Task::Drain) => members.iter().position(|it| it.name == *name),
        _ => None,
    };
    actions.iter().filter_map(position).collect()
}

#[test]
fn hundred_workers_need_at_most_15_rounds_and_no_round_spans_two_zones() {
    for (zones, expected) in [
        (1, vec![1, 2, 4, 8, 10, 10, 10, 10, 10, 10, 10, 10, 5]),
        (3, vec![1, 2, 4, 8, 10, 9, 10, 10, 10, 3, 10, 10, 10, 3]),
    ] {
        let ((spec, mut members), mut sizes) = (ramped(10, 100, zones), Vec::new());
        while next(&spec, &members, "cp1", 0) != Next::Done {
            let round = starting(&spec, &members);
            assert!(!round.is_empty() && round.iter().all(|at| members[*at].zone == members[round[0]].zone));
            round.iter().for_each(|at| members[*at].image = Some(NEW.into()));
            sizes.push(round.len());
        }
        assert_eq!(sizes, expected);
    }
}

#[test]
fn only_a_worker_that_has_passed_its_checks_raises_the_limit() {
    let (spec, mut members) = ramped(10, 20, 1);
    members[..8].iter_mut().for_each(|joined| (joined.image, joined.report) = (Some(NEW.into()), None));
    assert_eq!(starting(&spec, &members), [8]);
    members[8].image = Some(NEW.into());
    members[8].assignment = Some(Assignment::new("a", 1, Task::Boot, 0));
    assert!(starting(&spec, &members).is_empty());
    members[8].assignment = None;
    assert_eq!(starting(&spec, &members), [9, 10]);
}
