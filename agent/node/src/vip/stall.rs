//! Keeps the VIP on its owner if all API servers stall together.
//!
//! The nodes notice the start and the end of a stall at different times. The VIP would move, and drop all connections,
//! whenever the owner looked worse than a backup for a moment. The owner therefore loses its priority last, and regains
//! it first. A failure that can only be this node's own, such as a refused connection, gets no such allowance.

use std::time::{Duration, Instant};

use super::config::Check;
use super::health::Outcome;

/// The time for which a backup must pass its checks after a stall. The owner can recover in this time.
const BACKUP_DELAY: Duration = Duration::from_secs(8);

pub struct Stall {
    check: Check,
    /// Whether the current or latest failures could all be part of a common stall.
    is_possible: bool,
    /// The times of the first and the last success in the current or latest series of successful checks.
    successes: Option<(Instant, Instant)>,
    is_failing: bool,
}

impl Stall {
    pub fn new(check: Check) -> Self {
        Self { check, is_possible: false, successes: None, is_failing: false }
    }

    pub fn record(&mut self, outcome: Outcome, now: Instant) {
        if outcome == Outcome::Healthy {
            let first = self.successes.filter(|_| !self.is_failing).map_or(now, |(first, _)| first);
            self.successes = Some((first, now));
        } else {
            // A proxy responds without its API servers, so a timeout is its own failure.
            let fits = outcome == Outcome::NotReady
                || (self.check == Check::ApiServer && outcome != Outcome::Refused);
            self.is_possible = fits && (self.is_possible || !self.is_failing) && self.successes.is_some();
        }
        self.is_failing = outcome != Outcome::Healthy;
    }

    /// Whether this node competes for the VIP with its full priority. `is_healthy` is the result of [`super::health`].
    pub fn is_eligible(&self, is_healthy: bool, is_owner: bool, now: Instant) -> bool {
        match self.successes.filter(|_| self.is_possible) {
            None => is_healthy,
            Some((_, last)) if is_owner => is_healthy || now - last < self.owner_grace(),
            Some((first, _)) => is_healthy && !self.is_failing && now - first >= BACKUP_DELAY,
        }
    }

    /// The time after the owner's last success by which every backup has had a failure.
    fn owner_grace(&self) -> Duration {
        match self.check {
            // HAProxy needs between 1 s and 7 s to mark a server as down.
            Check::Proxy => Duration::from_secs(8),
            // /readyz may report success for 1 s, and then takes 2 s to fail.
            Check::ApiServer => Duration::from_millis(4500),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip::health::{Health, Rules};

    /// Returns the eligibility at each tenth of a second, for a node whose checks fail during `failing`.
    fn timeline(check: Check, is_owner: bool, failure: Outcome, failing: std::ops::Range<u32>) -> Vec<bool> {
        let (mut stall, mut health, start) =
            (Stall::new(check), Health::new(Rules::of(check), None), Instant::now());
        let at = |tick| {
            let now = start + Duration::from_millis(100) * tick;
            let outcome = if failing.contains(&tick) { failure } else { Outcome::Healthy };
            health.record(outcome);
            stall.record(outcome, now);
            stall.is_eligible(health.healthy, is_owner, now)
        };
        (0..400).map(at).collect()
    }

    #[test]
    fn backup_never_outranks_the_owner_in_a_common_stall() {
        for (check, max_lag) in [(Check::Proxy, 60), (Check::ApiServer, 35)] {
            for (length, lag, lead) in
                (1..160).flat_map(|it| [(it, 0, 0), (it, max_lag, 0), (it, max_lag, 50)])
            {
                let owner = timeline(check, true, Outcome::NotReady, 10..10 + lag + length + lead);
                let backup = timeline(check, false, Outcome::NotReady, 10 + lag..10 + lag + length);
                assert!(
                    owner.iter().zip(&backup).all(|(owner, backup)| owner >= backup),
                    "{check:?} {length} {lag} {lead}"
                );
                assert!(owner[399] && backup[399]);
            }
        }
    }

    #[test]
    fn owner_yields_after_its_grace_or_at_once_for_its_own_failure() {
        for (check, failure, ticks) in [
            (Check::Proxy, Outcome::TimedOut, 0),
            (Check::Proxy, Outcome::Refused, 1),
            (Check::Proxy, Outcome::NotReady, 79),
            (Check::ApiServer, Outcome::Refused, 1),
            (Check::ApiServer, Outcome::TimedOut, 44),
        ] {
            assert_eq!(
                timeline(check, true, failure, 10..400).iter().position(|it| !it),
                Some(10 + ticks),
                "{check:?} {failure:?}"
            );
        }
    }

    #[test]
    fn first_ready_node_of_a_new_cluster_is_eligible_at_once() {
        assert!(timeline(Check::ApiServer, false, Outcome::NotReady, 0..50)[50]);
    }
}
