//! Decides whether this node is healthy enough to own the VIP, based on consecutive health check results.
//!
//! Each kind of failure has its own threshold. A few refused connections are enough to mark the node unhealthy. More
//! failures are needed if the checked server may not be at fault, for example if checks time out while the checking
//! process is starved of CPU.

use std::time::Duration;

use super::config::Check;

/// The outcome of one health check of this node's API server or API server proxy (HAProxy or nginx).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Healthy,
    /// The connection was refused or dropped.
    Refused,
    /// The check timed out.
    TimedOut,
    /// The checked server reported that it is not ready, or its certificate is not signed by the cluster CA.
    NotReady,
    /// The check timed out while the checking process was paused or starved of CPU, so the checked server may not be at
    /// fault.
    Late,
}

/// The settings of a health check: its interval, its timeouts and its thresholds.
///
/// A threshold is the number of consecutive checks with the same [`Outcome`] that it takes to mark the node healthy or
/// unhealthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    pub interval: Duration,
    pub timeout: Duration,
    /// The longer timeout that API server checks use after [`Rules::max_timeouts`] consecutive timeouts.
    ///
    /// The node is already marked unhealthy by then, so a longer wait does not delay VIP failover. With the normal
    /// timeout, the checks would keep aborting slow TLS handshakes, and each retry would add load to the API server.
    pub extended_timeout: Duration,
    refused: u32,
    timed_out: u32,
    late: u32,
    not_ready: u32,
    rise: u32,
}

impl Rules {
    /// Returns the largest number of consecutive health check timeouts that it can take to mark the node unhealthy.
    ///
    /// There are two limits: one for ordinary timeouts, and one for timeouts during which this process was starved of
    /// CPU. This function returns the higher limit.
    pub fn max_timeouts(&self) -> u32 {
        self.timed_out.max(self.late)
    }

    pub fn of(check: Check) -> Self {
        match check {
            // The proxy responds within a millisecond, without contacting a backend.
            Check::Proxy => Self {
                interval: Duration::from_millis(50),
                timeout: Duration::from_millis(240),
                extended_timeout: Duration::from_millis(240),
                refused: 2,
                timed_out: 1,
                late: 6,
                not_ready: 10,
                rise: 40,
            },
            // A loaded API server is slow rather than dead, and each /readyz request costs it an etcd read.
            Check::ApiServer => Self {
                interval: Duration::from_millis(200),
                timeout: Duration::from_secs(2),
                extended_timeout: Duration::from_secs(20),
                refused: 2,
                timed_out: 2,
                late: 4,
                not_ready: 5,
                rise: 10,
            },
        }
    }
}

/// Tracks whether this node is healthy, based on the results of consecutive health checks.
#[derive(Debug, Clone, PartialEq)]
pub struct Health {
    rules: Rules,
    pub healthy: bool,
    /// Progress towards the next change of `healthy`, from 0 to 1.
    ///
    /// A check result that contradicts `healthy` adds `1 / threshold`, using the threshold in [`Rules`] for that kind
    /// of result. When the progress reaches 1, `healthy` flips. A result that agrees with `healthy` resets the progress
    /// to 0.
    progress: f64,
    /// Whether the node has never been healthy. Such a node becomes healthy after a single successful check, so that it
    /// takes the VIP quickly: on a new cluster, `kubeadm init` cannot continue until the VIP responds.
    never_healthy: bool,
}

impl Health {
    /// Creates a health tracker. `before` is the health state that the VIP watcher ([`crate::vip`]) saved before it
    /// restarted, if any.
    ///
    /// Without a saved state, the node starts as unhealthy.
    pub fn new(rules: Rules, before: Option<bool>) -> Self {
        Self { rules, healthy: before.unwrap_or(false), progress: 0.0, never_healthy: before.is_none() }
    }

    /// Records the outcome of one check. Returns whether the health state changed.
    pub fn record(&mut self, outcome: Outcome) -> bool {
        let rules = &self.rules;
        let needed = match outcome {
            Outcome::Healthy if self.never_healthy => 1,
            Outcome::Healthy => rules.rise,
            Outcome::Refused => rules.refused,
            Outcome::TimedOut => rules.timed_out,
            Outcome::Late => rules.late,
            Outcome::NotReady => rules.not_ready,
        };
        if (outcome == Outcome::Healthy) == self.healthy {
            self.progress = 0.0;
            return false;
        }
        self.progress += 1.0 / f64::from(needed);
        // Allow for floating-point error: ten times 0.1 may add up to slightly less than 1.
        if self.progress < 0.999 {
            return false;
        }
        self.healthy = !self.healthy;
        self.never_healthy = false;
        self.progress = 0.0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many consecutive checks with this outcome change the health state.
    fn changes_after(check: Check, healthy: bool, outcome: Outcome) -> Option<usize> {
        let mut health = Health::new(Rules::of(check), Some(healthy));
        (1..=100).find(|_| health.record(outcome))
    }

    #[test]
    fn unambiguous_failures_have_lower_thresholds() {
        for (check, counts) in [(Check::Proxy, [1, 2, 6, 10]), (Check::ApiServer, [2, 2, 4, 5])] {
            let outcomes = [Outcome::TimedOut, Outcome::Refused, Outcome::Late, Outcome::NotReady];
            assert_eq!(outcomes.map(|o| changes_after(check, true, o)), counts.map(Some), "{check:?}");
        }
    }

    #[test]
    fn successful_check_resets_the_failure_count() {
        let mut health = Health::new(Rules::of(Check::Proxy), Some(true));
        for _ in 0..20 {
            assert!(!health.record(Outcome::Refused));
            assert!(!health.record(Outcome::Healthy));
        }
    }

    #[test]
    fn different_failures_add_up() {
        let mut health = Health::new(Rules::of(Check::ApiServer), Some(true));
        assert!(!health.record(Outcome::TimedOut));
        assert!(health.record(Outcome::Refused));
    }

    #[test]
    fn first_successful_check_makes_a_new_node_healthy() {
        let mut health = Health::new(Rules::of(Check::Proxy), None);
        assert!(!health.healthy && !health.record(Outcome::Refused));
        assert!(health.record(Outcome::Healthy) && health.healthy);
        assert!((1..=2).any(|_| health.record(Outcome::Refused)));
        assert!(!health.record(Outcome::Healthy));
    }

    #[test]
    fn recovery_requires_consecutive_successful_checks() {
        assert_eq!(changes_after(Check::Proxy, false, Outcome::Healthy), Some(40));
        assert_eq!(changes_after(Check::ApiServer, false, Outcome::Healthy), Some(10));
    }
}
