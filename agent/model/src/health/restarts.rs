//! Tells a restart loop from an ordinary restart.
//!
//! A process in a loop is running in some samples. A loop therefore lasts until the process has outlived its previous
//! run by a margin.

use super::{StaticPod, Unit};

/// How many of a unit's automatic restarts the facts include.
pub const RECENT_RESTARTS: usize = 3;
/// Three exits within this time are a loop.
pub const LOOP_WINDOW_SECS: u64 = 600;
/// Two exits within this time are a loop.
const QUICK_EXIT_SECS: u64 = 30;
const MIN_MARGIN_SECS: u64 = 10;
/// The kubelet restarts a container at once, unless it has also exited recently. Its backoff starts with this delay.
const MIN_BACKOFF_SECS: u64 = 10;
/// A control plane component that has run for longer had started successfully, and may just have lost its leadership.
const MAX_FAILED_RUN_SECS: u64 = 60;
/// How long a unit must have run until a failure at its start can be ruled out.
const SETTLE_SECS: u64 = 5;

fn has_outlived(age_secs: u64, run_secs: u64) -> bool {
    age_secs > run_secs + MIN_MARGIN_SECS.max(run_secs / 2)
}

impl Unit {
    /// Whether the unit has exited, and systemd is about to start it again.
    pub fn awaits_restart(&self) -> bool {
        self.detail.contains("auto-restart")
    }

    pub fn is_looping(&self) -> bool {
        let now = self.awaits_restart().then_some(0);
        let exits = Vec::from_iter(now.into_iter().chain(self.recent_restarts.iter().copied()));
        let [last, previous, earlier @ ..] = exits.as_slice() else { return false };
        let run_secs = previous.saturating_sub(*last);
        let is_frequent = run_secs <= QUICK_EXIT_SECS
            || earlier.first().is_some_and(|it| it.saturating_sub(*last) <= LOOP_WINDOW_SECS);
        is_frequent && !has_outlived(*last, run_secs) && !matches!(self.state.as_str(), "inactive" | "failed")
    }

    /// Whether the unit has started so recently that it may be at the beginning of a loop.
    pub fn is_starting(&self) -> bool {
        let secs = if self.restarts == 0 { SETTLE_SECS } else { MIN_MARGIN_SECS };
        self.awaits_restart()
            || (matches!(self.state.as_str(), "active" | "activating") && self.age_secs < secs)
    }
}

impl StaticPod {
    /// Whether the newest container follows a series of failed ones.
    pub fn is_looping(&self) -> bool {
        self.previous.is_some_and(|it| {
            it.exit_code != 0
                && it.backoff_secs >= MIN_BACKOFF_SECS
                && it.run_secs <= MAX_FAILED_RUN_SECS
                && !has_outlived(self.age_secs, it.run_secs)
        })
    }

    /// Whether [`Self::is_looping`] depends on the previous container at this age.
    pub fn may_be_looping(&self) -> bool {
        self.restarts >= 2 && !has_outlived(self.age_secs, MAX_FAILED_RUN_SECS)
    }
}
