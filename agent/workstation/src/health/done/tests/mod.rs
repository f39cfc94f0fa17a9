//! Runs the real wait, with each operation's expectation, against a simulated cluster whose events have random delays.
//!
//! `DONE_SEEDS=FIRST..END` selects other seeds, and a failure prints the one that repeats it.

mod scenario;
mod view;
mod world;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{Ending, Expectation, Verdict};
use crate::health::{Reason, evaluate};
use model::paths::unit;
use scenario::{Operation, Scenario};
use view::Simulation;
use world::{Access, CHANGE, FLANNEL, NEVER, Random, Rollout, World};

const DEFAULT_SEEDS: Range<u64> = 0..24;
const TIMEOUT: Duration = Duration::from_secs(100);
/// The longest time for which a process is watched, and for which requests fail, with a margin.
const MAX_DELAY_SECS: f64 = 75.0;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("DONE_SEEDS") else { return DEFAULT_SEEDS };
    let (first, end) = text.split_once("..").expect("DONE_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Returns whether the operation has succeeded, or how its verdict is wrong.
fn run(operation: Operation, seed: u64) -> Result<bool, String> {
    let Scenario { world, random, expectation, start, holds_from, has_earlier_fault, .. } =
        Scenario::new(operation, seed);
    let access = world.access;
    let simulation = Simulation::new(
        world,
        random,
        if operation == Operation::ResumedRollout { start } else { CHANGE - 6.0 },
    );
    let mut ending = match operation {
        Operation::Watch | Operation::Up => Ending::without_baseline(&simulation),
        Operation::ResumedRollout => Ending::resume(&simulation, ["cp1", "w1"]),
        _ => Ending::begin(&simulation),
    };
    simulation.time.set(simulation.time.get().max(start));
    let timeout = if holds_from < NEVER { 5 * TIMEOUT } else { TIMEOUT };
    let verdict = ending.wait(&expectation, timeout, |_| {});
    let time = simulation.time.get();
    let findings = |time: f64| {
        evaluate(Some(&simulation.world.cluster), &simulation.observation(time, &|_| true)).findings
    };
    let straight_after = findings(time.max(simulation.world.unreliable_until));
    // The only earlier faults of a cluster that boots are those that `status` finds at any time.
    let must_fail =
        holds_from == NEVER || (operation == Operation::Watch && !findings(2.0 * CHANGE).is_empty());
    let problem = match verdict.is_done() {
        true if must_fail || time < holds_from => "success before the state holds".into(),
        true if !has_earlier_fault && !straight_after.is_empty() => {
            format!("a finding after the success: {straight_after:?}")
        }
        true if time > holds_from.max(start) + MAX_DELAY_SECS => "success long after the state holds".into(),
        false if !must_fail && !has_given_up_on_crashes(&verdict, time, holds_from) => {
            "failure although the state holds".to_owned()
        }
        _ => return Ok(verdict.is_done()),
    };
    let (time, holds_from) = (time - CHANGE, holds_from - CHANGE);
    Err(format!(
        "DONE_SEEDS={seed}..{} {operation:?}, {access:?}: {problem} (after {time:.1} s; it holds after {holds_from:.1} s)\n{verdict}",
        seed + 1
    ))
}

/// A restart fails early if its unit keeps crashing, even if that would have stopped later.
fn has_given_up_on_crashes(verdict: &Verdict, time: f64, holds_from: f64) -> bool {
    verdict.lasting.iter().any(|it| it.ends_with(unit::KUBELET)) && time < holds_from + 15.0
}

fn check(operations: &[Operation]) {
    let cases = operations.iter().flat_map(|operation| seeds().map(|seed| run(*operation, seed)));
    let (outcomes, wrong): (Vec<_>, Vec<_>) = cases.partition(Result::is_ok);
    assert!(wrong.is_empty(), "{}", Vec::from_iter(wrong.into_iter().filter_map(Result::err)).join("\n"));
    let outcomes = BTreeSet::from_iter(outcomes.into_iter().flatten());
    assert!(
        outcomes.len() == 2 || seeds() != DEFAULT_SEEDS,
        "the scenarios must include successes and failures"
    );
}

#[test]
fn boot_is_done_exactly_when_the_state_holds() {
    check(&[Operation::Watch, Operation::Up]);
}

#[test]
fn rollout_is_done_exactly_when_the_state_holds() {
    check(&[Operation::Rollout, Operation::ResumedRollout, Operation::Reboot]);
}

#[test]
fn restart_is_done_exactly_when_the_state_holds() {
    use Operation::*;
    check(&[RestartKubelet, RestartScheduler, RestartAgent, RenewCertificates]);
}

#[test]
fn repair_of_etcd_is_done_exactly_when_the_state_holds() {
    check(&[Operation::Rejoin, Operation::Defrag, Operation::Restore, Operation::Unfence]);
}

/// Begins an ending, and returns its verdict, its duration and the number of its requests to the node API.
fn end(world: World, wait: impl FnOnce(&mut Ending<'_>) -> Verdict) -> (Verdict, f64, usize) {
    let simulation = Simulation::new(world, Random(1), CHANGE - 6.0);
    let mut ending = Ending::begin(&simulation);
    simulation.time.set(CHANGE);
    simulation.requests.set(0);
    (wait(&mut ending), simulation.time.get() - CHANGE, simulation.requests.get())
}

fn restart(world: &mut World, node: &str, name: &str, time: f64) {
    world.process_mut(node, name).stop(time, 0);
    world.process_mut(node, name).start(time + 0.5);
}

#[test]
fn healthy_cluster_is_observed_once() {
    let (verdict, _, requests) =
        end(World::new(3, "", Access::Full), |it| it.wait(&Expectation::rollout(["w1"]), TIMEOUT, |_| {}));
    assert_eq!((verdict.is_done(), verdict.to_string(), requests), (true, String::new(), 4));
}

#[test]
fn large_cluster_is_queried_in_full_only_first_and_last() {
    let world = || {
        let mut world = World::new(40, "", Access::Full);
        restart(&mut world, "w7", unit::KUBELET, CHANGE);
        world
    };
    let expectation = Expectation::restart_unit("w7", "kubelet");
    let (verdict, secs, requests) = end(world(), |it| it.wait(&expectation, TIMEOUT, |_| {}));
    assert!(verdict.is_done() && secs > 10.0 && (2 * 41..3 * 41).contains(&requests), "{requests}");
    let (verdict, _, requests) = end(world(), |it| it.wait_for_step(&expectation, TIMEOUT, |_| {}));
    assert!(verdict.is_done() && requests < 41, "{requests}");
}

#[test]
fn rollout_that_makes_progress_outlasts_the_timeout() {
    let mut world = World::new(3, "", Access::Full);
    let replaced = Vec::from_iter((1..=4).map(|n| CHANGE + 80.0 * f64::from(n)));
    ["cp1", "w1", "w2", "w3"]
        .iter()
        .zip(&replaced)
        .for_each(|(node, time)| restart(&mut world, node, FLANNEL, *time));
    world.rollout = Some(Rollout { observed: CHANGE, replaced });
    let (verdict, secs, _) = end(world, |it| it.wait(&Expectation::rollout(["cp1"]), TIMEOUT, |_| {}));
    assert!(verdict.is_done() && secs > 320.0, "{secs}: {verdict}");
}

#[test]
fn cluster_without_a_pod_network_is_up_but_not_healthy() {
    let mut world = World::new(1, "addons = []", Access::Full);
    world.process_mut("w1", "coredns").stop(1.0, 0);
    let simulation = Simulation::new(world, Random(1), CHANGE);
    let wait = |expectation| Ending::without_baseline(&simulation).wait(&expectation, TIMEOUT, |_| {});
    let verdict = wait(Expectation::up(["cp1", "w1"].map(|it| (it.to_owned(), None))));
    assert!(
        verdict.is_done() && verdict.earlier.iter().any(|it| it.reason == Reason::NodeNotReady),
        "{verdict}"
    );
    assert!(!wait(Expectation::healthy(["cp1", "w1"])).is_done());
}

#[test]
fn finding_that_cannot_clear_fails_long_before_the_timeout() {
    let world = World { is_ca_expiring: true, ..World::new(1, "", Access::Full) };
    let (verdict, secs, _) = end(world, |it| it.wait(&Expectation::healthy(["cp1"]), TIMEOUT, |_| {}));
    assert!(
        verdict.unmet[0].reason == Some(Reason::CertificateExpiresSoon) && secs < 30.0,
        "{secs}: {verdict}"
    );
}

#[test]
fn slow_api_is_waited_for_unless_it_has_never_responded() {
    let is_done = |first_timeout: Range<f64>, has_used_api: bool| {
        let mut world = World::new(1, "", Access::Full);
        restart(&mut world, "w1", unit::KUBELET, CHANGE);
        let mut simulation = Simulation::new(world, Random(1), CHANGE - 10.0);
        simulation.api_timeouts = vec![first_timeout, CHANGE + 3.0..CHANGE + 60.0];
        let mut ending = Ending::begin(&simulation);
        simulation.time.set(CHANGE);
        if has_used_api {
            ending.note_api_access();
        }
        ending.wait(&Expectation::rollout(["w1"]), TIMEOUT, |_| {}).is_done()
    };
    assert!(is_done(0.0..CHANGE, false), "the API has responded during the wait");
    assert!(is_done(0.0..CHANGE + 3.0, true), "the operation has used the API");
    assert!(!is_done(0.0..CHANGE + 3.0, false), "the API has never responded");
}

#[test]
fn restore_is_not_failed_by_a_worker_whose_kubelet_was_broken() {
    let mut world = World::new(2, "", Access::Full);
    world.process_mut("w2", unit::KUBELET).stop(CHANGE - 10.0, 1);
    let (verdict, ..) = end(world, |it| it.wait(&Expectation::restore(["cp1", "w1", "w2"]), TIMEOUT, |_| {}));
    assert!(verdict.is_done() && verdict.earlier[0].node.as_deref() == Some("w2"), "{verdict}");
}
