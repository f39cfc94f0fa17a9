//! Ends an operation.
//!
//! An [`Ending`] observes the cluster before the operation acts. Afterwards it observes until the operation's
//! [`Expectation`] holds and no new finding remains. Only this file waits; the [`Verdict`] is a pure function of the
//! observations.

mod baseline;
mod course;
mod decide;
mod evidence;
mod expectation;
mod runs;
mod sample;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use super::{Observation, Observer};
use crate::project::cluster_file::{Cluster, Node};
use baseline::Baseline;
pub use expectation::{Expectation, Named};
use model::role::types::RoleName;
use runs::Sightings;
use sample::Sample;
pub use verdict::{Unmet, Verdict};

/// The time that a cluster gets to converge after an operation's last step.
pub const TIMEOUT: Duration = Duration::from_secs(300);
/// A pause is half as long as the observation before it, within these limits. That spares a large or slow cluster.
const MIN_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// How long a problem that does not clear by itself must persist before the wait is given up.
const LASTING_PERIOD: Duration = Duration::from_secs(20);
/// In a larger cluster, a worker is queried again only while it holds up the operation, and for the final verdict.
const MAX_NODES_QUERIED_AGAIN: usize = 32;
/// The limits on repeating an observation that is a poor baseline.
const MAX_BASELINE_SAMPLES: usize = 4;
const MAX_BASELINE_TIME: Duration = Duration::from_secs(5);

/// The cluster and the clock, which a test replaces.
pub trait Source {
    fn cluster(&self) -> Option<&Cluster>;
    fn observe(&self, is_selected: &dyn Fn(&Node) -> bool) -> Observation;

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

impl Source for Observer<'_> {
    fn cluster(&self) -> Option<&Cluster> {
        Observer::cluster(self)
    }

    fn observe(&self, is_selected: &dyn Fn(&Node) -> bool) -> Observation {
        self.observe_only(is_selected)
    }
}

pub struct Ending<'a> {
    source: Box<dyn Source + 'a>,
    before: Baseline,
}

impl<'a> Ending<'a> {
    /// Observes the cluster. Call this before the operation acts.
    pub fn begin(source: impl Source + 'a) -> Self {
        let (start, mut ending) = (source.now(), Self::without_baseline(source));
        for count in 1..=MAX_BASELINE_SAMPLES {
            let sample = Sample::new(ending.source.cluster(), ending.source.observe(&|_| true));
            ending.before.add(&sample);
            let has_time = count < MAX_BASELINE_SAMPLES && ending.source.now() - start < MAX_BASELINE_TIME;
            if !(has_time && sample.is_inconclusive()) {
                break;
            }
            ending.source.sleep(MIN_PAUSE);
        }
        ending
    }

    /// Like [`Self::begin`], for an operation that has already disrupted `nodes`. What it may have caused there, or in the
    /// cluster as a whole, does not count as earlier.
    pub fn resume(source: impl Source + 'a, nodes: impl IntoIterator<Item = impl Named>) -> Self {
        let mut ending = Self::begin(source);
        ending.before.disrupted = Some(expectation::names(nodes));
        ending
    }

    /// For a cluster that is still booting, and has no earlier state.
    pub fn without_baseline(source: impl Source + 'a) -> Self {
        Self { source: Box::new(source), before: Baseline::default() }
    }

    /// Continues with other credentials.
    pub fn with_observer<'b>(self, source: impl Source + 'b) -> Ending<'b> {
        Ending { source: Box::new(source), before: self.before }
    }

    /// Records that the operation itself has used the API. A later failure is then an outage, which is waited for.
    pub fn note_api_access(&mut self) {
        self.before.has_reached_api = true;
    }

    /// Calls `progress` whenever the first thing that the operation waits for changes.
    pub fn wait(
        &mut self,
        expectation: &Expectation,
        timeout: Duration,
        progress: impl FnMut(&str),
    ) -> Verdict {
        self.run(expectation, timeout, None, &mut report_changes(progress))
    }

    /// Like [`Self::wait`], between two nodes. Of the workers, it queries only those in the expectation.
    pub fn wait_for_step(
        &mut self,
        expectation: &Expectation,
        timeout: Duration,
        progress: impl FnMut(&str),
    ) -> Verdict {
        let workers = expectation.nodes.keys().cloned().collect();
        self.run(expectation, timeout, Some(workers), &mut report_changes(progress))
    }

    /// Like [`Self::wait`], but passes each observation and its verdict to `inspect`, which can stop the wait.
    pub fn watch(
        &mut self,
        expectation: &Expectation,
        timeout: Duration,
        mut inspect: impl FnMut(&Observation, &Verdict) -> ControlFlow<()>,
    ) -> Verdict {
        self.run(expectation, timeout, None, &mut inspect)
    }

    /// `workers` limits the workers that are queried.
    fn run(
        &mut self,
        expectation: &Expectation,
        timeout: Duration,
        workers: Option<BTreeSet<String>>,
        inspect: &mut dyn FnMut(&Observation, &Verdict) -> ControlFlow<()>,
    ) -> Verdict {
        let (source, cluster) = (&*self.source, self.source.cluster());
        let expectation = &self.before.achievable(expectation, cluster);
        let is_large = cluster.is_some_and(|it| it.nodes.len() > MAX_NODES_QUERIED_AGAIN);
        let (mut patience, mut sightings) = (Patience::new(source.now(), timeout), Sightings::default());
        let mut blocking: Option<BTreeSet<String>> = None;
        loop {
            let (start, selected) = (source.now(), blocking.as_ref().or(workers.as_ref()));
            let is_selected = |node: &Node| {
                node.role != RoleName::Worker || selected.is_none_or(|it| it.contains(node.name.as_str()))
            };
            let sample = Sample::new(cluster, source.observe(&is_selected));
            let now = source.now();
            self.before.has_reached_api |= sample.observation.api().is_some();
            sightings.add(&sample.observation, &sample.runs, start, now);
            let mut verdict = decide::verdict(&self.before, &sample, expectation, &sightings);
            sightings.interrupt(&verdict.faulty_nodes());
            if verdict.is_done() && blocking.take().is_some() {
                continue;
            }
            let is_stopped = inspect(&sample.observation, &verdict).is_break();
            if verdict.is_done() || is_stopped || patience.is_hopeless(&verdict, now) {
                return verdict;
            }
            let left = patience.time_left(&sample, now);
            if left.is_zero() {
                verdict.timed_out_after = Some(now - patience.start);
                return verdict;
            }
            blocking = is_large.then(|| verdict.blocking_nodes());
            source.sleep(((now - start) / 2).clamp(MIN_PAUSE, MAX_PAUSE).min(left));
        }
    }
}

/// Decides how long a wait continues.
struct Patience {
    start: Instant,
    timeout: Duration,
    /// The highest number of updated pods, and when it was reached.
    progress: (Option<usize>, Instant),
    lasting_since: BTreeMap<String, Instant>,
}

impl Patience {
    fn new(start: Instant, timeout: Duration) -> Self {
        Self { start, timeout, progress: (None, start), lasting_since: BTreeMap::new() }
    }

    fn is_hopeless(&mut self, verdict: &Verdict, now: Instant) -> bool {
        self.lasting_since.retain(|problem, _| verdict.lasting.contains(problem));
        for problem in &verdict.lasting {
            self.lasting_since.entry(problem.clone()).or_insert(now);
        }
        verdict.is_denied || self.lasting_since.values().any(|since| now - *since >= LASTING_PERIOD)
    }

    /// A DaemonSet replaces one pod at a time, so each updated pod restarts the timeout.
    fn time_left(&mut self, sample: &Sample<'_>, now: Instant) -> Duration {
        let (most, since) = &mut self.progress;
        if let Some(updated) = sample.updated_pods() {
            if most.is_some_and(|most| updated > most) && sample.is_rolling_out() {
                *since = now;
            }
            *most = (*most).max(Some(updated));
        }
        self.timeout.saturating_sub(now - *since)
    }
}

fn report_changes(mut progress: impl FnMut(&str)) -> impl FnMut(&Observation, &Verdict) -> ControlFlow<()> {
    let mut reported = None;
    move |_, verdict| {
        if let Some(text) = verdict.waiting_since(&mut reported) {
            progress(&format!("waiting: {text}"));
        }
        ControlFlow::Continue(())
    }
}
