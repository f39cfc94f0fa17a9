//! Repeats a check at a fixed interval until a deadline, for code that has no [`crate::Host`]. See also [`crate::retry`].

use std::time::{Duration, Instant};

pub struct Poller {
    start: Instant,
    timeout: Duration,
    interval: Duration,
}

impl Poller {
    pub fn new(timeout: Duration, interval: Duration) -> Self {
        Self { start: Instant::now(), timeout, interval }
    }

    pub fn has_expired(&self) -> bool {
        self.start.elapsed() >= self.timeout
    }

    /// Sleeps until the next check is due. Returns `false` at once if the deadline has passed.
    #[must_use]
    pub fn again(&self) -> bool {
        let left = self.timeout.saturating_sub(self.start.elapsed());
        std::thread::sleep(self.interval.min(left));
        !left.is_zero()
    }

    /// Returns whether `is_done` has succeeded before the deadline.
    pub fn until(&self, mut is_done: impl FnMut() -> bool) -> bool {
        loop {
            if is_done() {
                return true;
            }
            if !self.again() {
                return false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_runs_at_once_and_again_at_the_deadline() {
        for (timeout_ms, expected) in [(0, 1), (300, 2)] {
            let mut checks = 0;
            let poller = Poller::new(Duration::from_millis(timeout_ms), Duration::from_secs(3600));
            let is_done = poller.until(|| {
                checks += 1;
                false
            });
            assert_eq!((is_done, checks), (false, expected));
        }
        assert!(Poller::new(Duration::ZERO, Duration::ZERO).until(|| true));
    }
}
