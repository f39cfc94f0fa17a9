//! Estimates a rollout's duration from its finished rounds, and from the previous upgrade of the cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::rounds::{Round, Rounds};
use crate::project::files;
use model::config::FirstVersion;

/// The mean duration of each kind of round in an upgrade of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Durations {
    version: FirstVersion,
    seconds: BTreeMap<Round, u64>,
}

/// A shorter round had nothing to do, such as the download of a staged image, and predicts nothing.
const SHORTEST_ROUND: Duration = Duration::from_secs(4);

/// These times approximate one run of `make bench WHAT=upgrade` on a fast two-core machine.
fn typical_seconds(round: Round) -> u64 {
    match round {
        Round::Download | Round::DownloadOnWorkers => 22,
        Round::LoadBalancer | Round::ExternalEtcd => 16,
        Round::EtcdPatch => 19,
        Round::Kubeadm => 9,
        Round::ControlPlane => 56,
        Round::Workers => 51,
    }
}

impl Durations {
    /// A missing or damaged file counts as empty, which only makes the estimate less accurate.
    pub fn read(path: Option<&Path>) -> Self {
        let text = path.and_then(|it| host::input_file::read_text(it).ok());
        text.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default()
    }

    /// The directory may be read-only.
    pub fn write(&self, path: &Path) {
        if let Err(error) = files::write_record(path, self) {
            log::debug!("cannot record the upgrade's durations: {error}");
        }
    }

    pub fn is_empty(&self) -> bool {
        self.seconds.is_empty()
    }

    /// An unmeasured kind of round is assumed to be as much slower than the typical one as the measured kinds are.
    fn of(&self, round: Round) -> Duration {
        let sum = |seconds: &dyn Fn((&Round, &u64)) -> u64| {
            self.seconds.iter().map(seconds).fold(0, u64::saturating_add)
        };
        let (measured, typical) = (sum(&|(_, it)| *it), sum(&|(it, _)| typical_seconds(*it)));
        let scaled = || typical_seconds(round).saturating_mul(measured).checked_div(typical);
        Duration::from_secs(
            self.seconds.get(&round).copied().or_else(scaled).unwrap_or(typical_seconds(round)),
        )
    }

    pub fn total(&self, rounds: &Rounds) -> Duration {
        let times = rounds.iter().map(|(round, count)| self.of(*round).saturating_mul(*count as u32));
        times.fold(Duration::ZERO, Duration::saturating_add)
    }
}

/// Measures the rounds of a rollout that a command watches.
pub struct Stopwatch {
    pub durations: Durations,
    remaining: Rounds,
    /// The time since a round last ended. `None` if the start of the current round was not seen.
    current: Option<Duration>,
    /// The total time and the number of the rounds that were seen from start to end.
    measured: BTreeMap<Round, (Duration, usize)>,
}

impl Stopwatch {
    pub fn new(durations: Durations) -> Self {
        Self { durations, remaining: Rounds::new(), current: None, measured: BTreeMap::new() }
    }

    /// `worked` is the time since the previous call, without pauses and closed maintenance windows.
    pub fn update(&mut self, remaining: Rounds, worked: Duration) {
        self.current = self.current.map(|it| it + worked);
        let ended = self.remaining.iter().find_map(|(round, before)| {
            let count = before.saturating_sub(remaining.get(round).copied().unwrap_or(0));
            (count > 0).then_some((*round, count))
        });
        if let Some((round, count)) = ended
            && let Some(time) = self.current.replace(Duration::ZERO)
            && time >= SHORTEST_ROUND
        {
            let (total, rounds) = self.measured.entry(round).or_default();
            (*total, *rounds) = (*total + time, *rounds + count);
            self.durations.seconds.insert(round, total.as_secs().div_ceil(*rounds as u64));
        }
        self.remaining = remaining;
    }

    pub fn rounds_left(&self) -> usize {
        self.remaining.values().sum()
    }

    pub fn time_left(&self) -> Duration {
        let expected = self.remaining.keys().next().map_or(Duration::ZERO, |round| self.durations.of(*round));
        self.durations.total(&self.remaining) - self.current.unwrap_or_default().min(expected)
    }
}

/// Rounds up to whole minutes.
pub fn minutes(time: Duration) -> u64 {
    time.as_secs().div_ceil(60).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finished_rounds_replace_the_typical_times_and_are_kept_for_the_next_upgrade() {
        let left = |planes, workers| {
            Rounds::from_iter(
                [(Round::ControlPlane, planes), (Round::Workers, workers)].into_iter().filter(|it| it.1 > 0),
            )
        };
        let mut watch = Stopwatch::new(Durations::default());
        for (planes, worked, expected) in [
            (3, 0, 3 * 56 + 2 * 51),
            // The first round began before the watch.
            (2, 5, 2 * 56 + 2 * 51),
            (2, 26, 2 * 56 + 2 * 51 - 26),
            (2, 76, 56 + 2 * 51),
            (1, 10, 112 + 2 * 102),
        ] {
            watch.update(left(planes, 2), Duration::from_secs(worked));
            assert_eq!(watch.time_left().as_secs(), expected);
        }
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(".kindling/a.durations.json");
        watch.durations.write(&path);
        assert_eq!(Durations::read(Some(&path)).total(&left(3, 0)).as_secs(), 3 * 112);
    }

    #[test]
    fn downloads_of_a_staged_image_do_not_shorten_the_next_estimate() {
        let mut watch = Stopwatch::new(Durations::default());
        for left in (1..=5).rev() {
            watch.update([(Round::Download, left)].into(), Duration::from_secs(1));
        }
        assert_eq!(watch.durations, Durations::default());
    }

    #[test]
    fn version_1_is_read() {
        let stored = r#"{"version": 1, "seconds": {"download-on-workers": 92, "kubeadm": 168}}"#;
        let durations: Durations = serde_json::from_str(stored).expect("version 1");
        assert_eq!(
            durations.total(&[(Round::Kubeadm, 2), (Round::Workers, 1)].into()).as_secs(),
            2 * 168 + 51 * (92 + 168) / (22 + 9)
        );
    }
}
