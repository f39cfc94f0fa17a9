//! Selects the fault points of a sweep, which replays an operation once for each of its effects.
//!
//! The longest sweeps take a sample, because their cost grows with the square of the effects. `SWEEP_SEED=NUMBER`
//! selects another sample, and `SWEEP_SEED=all` every point; the suite `sweeps` does that for a release.

use std::env::{self, VarError};
use std::fmt::Debug;
use std::io::{Write, stderr};
use std::sync::LazyLock;

const STRIDE: usize = 20;
const DEFAULT_SEED: usize = 1;

static SEED: LazyLock<Option<usize>> = LazyLock::new(|| {
    let seed = match env::var("SWEEP_SEED").as_deref() {
        Ok("all") => return None,
        Err(VarError::NotPresent) => DEFAULT_SEED,
        text => text.ok().and_then(|it| it.parse().ok()).expect("SWEEP_SEED must be a number or `all`"),
    };
    // Unlike `eprintln!`, this is also shown if the test passes.
    let line = format!("\nsummary: 1 in {STRIDE} fault points, SWEEP_SEED={seed}\n");
    stderr().write_all(line.as_bytes()).unwrap();
    Some(seed)
});

/// Returns fault points from 1 upwards, without end. Each `variant` of a sweep, such as its node, gets its own sample.
pub fn points(variant: impl Debug) -> impl Iterator<Item = usize> {
    points_with(*SEED, variant)
}

/// Whether points are omitted, so that a sweep cannot assert how many of them had a certain outcome.
pub fn is_sampled() -> bool {
    SEED.is_some()
}

fn points_with(seed: Option<usize>, variant: impl Debug) -> impl Iterator<Item = usize> {
    let shift: usize = format!("{variant:?}").bytes().map(usize::from).sum();
    match seed {
        Some(seed) => (1 + (seed % STRIDE + shift) % STRIDE..).step_by(STRIDE),
        None => (1..).step_by(1),
    }
}

#[test]
fn consecutive_seeds_together_select_every_point_once() {
    let up_to_100 = |seed| points_with(seed, "cp1").take_while(|point| *point <= 100);
    let mut sampled = Vec::from_iter((0..STRIDE).flat_map(|seed| up_to_100(Some(seed))));
    sampled.sort();
    assert_eq!(sampled, Vec::from_iter(1..=100));
    assert_eq!(sampled, Vec::from_iter(up_to_100(None)));
}
