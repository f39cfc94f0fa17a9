//! Derives this node's health from consecutive check results. An unambiguous failure needs fewer checks to count.

use std::time::Duration;

use super::config::Check;

/// The outcome of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Healthy,
    /// The connection was refused or dropped.
    Refused,
    /// The check timed out.
    Silent,
    /// The server reported that it is not ready, or its certificate is not signed by the cluster CA.
    NotReady,
    /// The check timed out, but the watcher itself was paused or starved of CPU, so the server may not be at fault.
    Late,
}

/// The check interval, the timeouts, and how many consecutive results of each kind change the health state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    pub pause: Duration,
    pub deadline: Duration,
    /// The longer timeout for an API server check after [`Rules::decided`] consecutive timeouts.
    ///
    /// The server is already unhealthy by then, so waiting delays no failover. Abandoning and retrying TLS handshakes
    /// would take server time from the handshakes that could succeed.
    pub extended_timeout: Duration,
    refused: u32,
    silent: u32,
    late: u32,
    not_ready: u32,
    rise: u32,
}

impl Rules {
    /// Returns the number of consecutive timeouts, `Silent` or `Late`, after which the server is always unhealthy.
    pub fn decided(&self) -> u32 {
        self.silent.max(self.late)
    }

    pub fn of(check: Check) -> Self {
        match check {
            // The proxy responds within a millisecond, without contacting a backend. "No backend available" counts only
            // after half a second, so that two load balancers both see the outage before either reacts.
            Check::Proxy => Self {
                pause: Duration::from_millis(50),
                deadline: Duration::from_millis(240),
                extended_timeout: Duration::from_millis(240),
                refused: 2,
                silent: 1,
                late: 6,
                not_ready: 10,
                rise: 40,
            },
            // A loaded API server is slow rather than dead, and each /readyz request costs it an etcd read.
            Check::ApiServer => Self {
                pause: Duration::from_millis(200),
                deadline: Duration::from_secs(2),
                extended_timeout: Duration::from_secs(20),
                refused: 2,
                silent: 2,
                late: 4,
                not_ready: 5,
                rise: 10,
            },
        }
    }
}

/// The current health state, and the progress of recent checks towards changing it.
#[derive(Debug, Clone, PartialEq)]
pub struct Health {
    rules: Rules,
    pub healthy: bool,
    /// Progress towards the opposite state, from 0 to 1. The state changes at 1.
    doubt: f64,
    /// True until the node is first healthy. One successful check is then enough, because `kubeadm init` on a new
    /// cluster waits for the VIP.
    fresh: bool,
}

impl Health {
    /// Starts from `before`, the health state that a previous watcher process saved, if any.
    pub fn new(rules: Rules, before: Option<bool>) -> Self {
        Self { rules, healthy: before.unwrap_or(false), doubt: 0.0, fresh: before.is_none() }
    }

    /// Records the outcome of one check. Returns whether the health state changed.
    pub fn see(&mut self, outcome: Outcome) -> bool {
        let rules = &self.rules;
        let needed = match outcome {
            Outcome::Healthy if self.fresh => 1,
            Outcome::Healthy => rules.rise,
            Outcome::Refused => rules.refused,
            Outcome::Silent => rules.silent,
            Outcome::Late => rules.late,
            Outcome::NotReady => rules.not_ready,
        };
        if (outcome == Outcome::Healthy) == self.healthy {
            self.doubt = 0.0;
            return false;
        }
        self.doubt += 1.0 / f64::from(needed);
        // Allow for floating-point error: ten times 0.1 may add up to slightly less than 1.
        if self.doubt < 0.999 {
            return false;
        }
        self.healthy = !self.healthy;
        self.fresh = false;
        self.doubt = 0.0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many consecutive checks with this outcome change the health state.
    fn changes_after(check: Check, healthy: bool, outcome: Outcome) -> Option<usize> {
        let mut health = Health::new(Rules::of(check), Some(healthy));
        (1..=100).find(|_| health.see(outcome))
    }

    #[test]
    fn unambiguous_failures_have_lower_thresholds() {
        for (check, counts) in [(Check::Proxy, [1, 2, 6, 10]), (Check::ApiServer, [2, 2, 4, 5])] {
            let outcomes = [Outcome::Silent, Outcome::Refused, Outcome::Late, Outcome::NotReady];
            assert_eq!(outcomes.map(|o| changes_after(check, true, o)), counts.map(Some), "{check:?}");
        }
    }

    #[test]
    fn successful_check_resets_the_failure_count() {
        let mut health = Health::new(Rules::of(Check::Proxy), Some(true));
        for _ in 0..20 {
            assert!(!health.see(Outcome::Refused));
            assert!(!health.see(Outcome::Healthy));
        }
    }

    #[test]
    fn different_failures_add_up() {
        let mut health = Health::new(Rules::of(Check::ApiServer), Some(true));
        assert!(!health.see(Outcome::Silent));
        assert!(health.see(Outcome::Refused));
    }

    #[test]
    fn first_successful_check_makes_a_new_node_healthy() {
        let mut health = Health::new(Rules::of(Check::Proxy), None);
        assert!(!health.healthy && !health.see(Outcome::Refused));
        assert!(health.see(Outcome::Healthy) && health.healthy);
        assert!((1..=2).any(|_| health.see(Outcome::Refused)));
        assert!(!health.see(Outcome::Healthy));
    }

    #[test]
    fn recovery_requires_consecutive_successful_checks() {
        assert_eq!(changes_after(Check::Proxy, false, Outcome::Healthy), Some(40));
        assert_eq!(changes_after(Check::ApiServer, false, Outcome::Healthy), Some(10));
    }
}
