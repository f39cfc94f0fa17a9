//! Computes the weight, a number that keepalived adds to this node's VRRP priority.
//!
//! An unhealthy node gets a penalty, and the VIP owner (MASTER) gets a bonus. The bonus lets the owner keep the VIP
//! when a node with a higher base priority returns.
//!
//! The bonus shrinks the longer a node owns the VIP, so that a new MASTER outranks an old one. In the following case,
//! the VIP therefore moves only once instead of twice:
//!
//! 1. MASTER A is paused, for example by a live migration or an overloaded hypervisor.
//! 2. Node B takes over the VIP and gets the largest bonus.
//! 3. A resumes, still as MASTER, with its old and smaller bonus. B therefore keeps the VIP.
//!
//! A race is still possible in step 2, because B gets its bonus a few milliseconds after it takes over the VIP. If A
//! resumes within that time, A briefly takes the VIP back. Any delay in passing B's new weight to keepalived makes this
//! race more likely.

use std::time::Duration;

use model::render::PENALTY;

/// The bonus that is added to the VIP owner's VRRP priority, depending on how long that node has owned the VIP.
///
/// An entry `(seconds, bonus)` applies until the node has owned the VIP for `seconds`. The step from one bonus to the
/// next is larger than any difference between base priorities. The node with the larger bonus therefore wins,
/// whatever its base priority.
const BONUS: [(f64, i32); 6] = [(1.5, 70), (5.0, 60), (15.0, 50), (60.0, 40), (300.0, 30), (1200.0, 20)];
const MIN_BONUS: i32 = 10;

/// Returns the number that keepalived should add to this node's VRRP priority.
///
/// `master` is how long this node has owned the VIP, or `None` if it is not the owner.
pub fn weight(healthy: bool, master: Option<Duration>) -> i32 {
    let bonus = master.map_or(0, |age| {
        let age = age.as_secs_f64();
        BONUS.iter().find(|(until, _)| age < *until).map_or(MIN_BONUS, |(_, bonus)| *bonus)
    });
    bonus - if healthy { 0 } else { PENALTY }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGES: [f64; 9] = [0.0, 1.0, 2.0, 10.0, 30.0, 100.0, 1000.0, 5000.0, 1e6];
    /// The largest difference between base priorities. It allows for more VIP candidates than any cluster has.
    const PRIORITY_SPREAD: i32 = 9;

    fn master(healthy: bool, age: f64) -> i32 {
        weight(healthy, Some(Duration::from_secs_f64(age)))
    }

    #[test]
    fn healthy_node_outranks_any_unhealthy_node() {
        for age in AGES {
            assert!(weight(true, None) > master(false, age) + PRIORITY_SPREAD, "{age}");
        }
    }

    #[test]
    fn master_outranks_backup_with_the_same_health() {
        for healthy in [true, false] {
            for age in AGES {
                assert!(master(healthy, age) > weight(healthy, None) + PRIORITY_SPREAD, "{healthy} {age}");
            }
        }
    }

    #[test]
    fn newer_master_outranks_master_that_was_paused() {
        for pair in [(1.0, 2.0), (1.0, 5000.0), (10.0, 20.0), (200.0, 500.0), (900.0, 2000.0)] {
            assert!(master(true, pair.0) > master(true, pair.1) + PRIORITY_SPREAD, "{pair:?}");
        }
    }

    #[test]
    fn the_priority_stays_within_what_vrrp_allows() {
        for age in AGES {
            assert!(100 + master(true, age) < 255);
            assert!(100 - PRIORITY_SPREAD + weight(false, None) >= 1);
        }
    }
}
