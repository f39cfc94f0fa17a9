//! Orders the power-on of emulated VMs that have more vCPUs than the host has CPUs.
//!
//! If they all booted at once, they would starve each other for longer than the timeouts of kubeadm, etcd and the
//! leader leases. They therefore boot in stages, and each stage waits until the earlier ones have settled: first the
//! nodes that others depend on, then the control plane nodes that bootstrap the cluster, then one node at a time. An
//! existing etcd cluster reaches quorum among those control plane nodes.

use std::collections::VecDeque;
use std::time::Duration;

use super::machine::Machine;
use model::formation::enough;
use model::role::types::RoleName;

/// How long a stage waits for Ready nodes to settle. A join finishes earlier, and the next one would compete with its
/// pods.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a stage waits for nodes that do not become Ready, which may themselves be waiting for a later node.
const READY_TIMEOUT: Duration = Duration::from_secs(1800);

/// A node's state from an earlier `up`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum History {
    /// Its disk is new.
    New,
    /// It is off, and was on.
    WasOn,
    IsOn,
}

/// Returns the groups of nodes in power-on order. The nodes of a group boot together.
pub fn order(machines: &[Machine], past: impl Fn(&Machine) -> History) -> Vec<Vec<&Machine>> {
    let with = |role: RoleName| machines.iter().filter(move |m| m.role == role);
    let mut groups: Vec<Vec<&Machine>> = Vec::new();
    // External etcd members wait for each other. Load balancers wait for no other node.
    groups.push(with(RoleName::Etcd).chain(with(RoleName::LoadBalancer)).collect());
    let mut control_planes: Vec<&Machine> = with(RoleName::ControlPlane).collect();
    // The sort is stable, so equal nodes keep the order of the cluster file.
    control_planes.sort_by_key(|m| match past(m) {
        History::IsOn => 0,
        History::WasOn => 1,
        History::New => 2,
    });
    let rest = control_planes.split_off(enough(control_planes.len()));
    groups.push(control_planes);
    groups.extend(rest.into_iter().chain(with(RoleName::Worker)).map(|machine| vec![machine]));
    groups.retain(|group| !group.is_empty());
    groups
}

/// The state of the nodes that precede a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    Working,
    /// The nodes are Ready, but not all of their pods.
    Settling,
    Settled,
}

/// A group of nodes that is powered on later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The nodes of all earlier groups.
    pub after: Vec<String>,
    pub names: Vec<String>,
}

/// Why a stage starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trigger {
    Rested,
    /// The others are Ready for long enough, though not at rest.
    Settling,
    /// The others did not get Ready for a long time; perhaps they wait for this one.
    RetryPolicy,
}

/// The groups that are still off, and since when the next one waits.
#[derive(Debug, Default)]
pub struct Stages {
    waiting: VecDeque<Stage>,
    since: Duration,
    ready_since: Option<Duration>,
}

impl Stages {
    /// Returns the stages for all groups except the first, which boots immediately. `is_off` selects the nodes to power
    /// on.
    pub fn new(groups: &[Vec<&Machine>], is_off: impl Fn(&Machine) -> bool) -> Self {
        let names = |group: &[&Machine]| group.iter().map(|m| m.name.clone()).collect::<Vec<_>>();
        let turn = |(n, group): (usize, &Vec<&Machine>)| Stage {
            after: groups[..n].iter().flat_map(|group| names(group)).collect(),
            names: group.iter().filter(|m| is_off(m)).map(|m| m.name.clone()).collect(),
        };
        let turns = groups.iter().enumerate().skip(1).map(turn);
        Self { waiting: turns.filter(|turn| !turn.names.is_empty()).collect(), ..Self::default() }
    }

    /// How many groups are powered on later.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn next(&self) -> Option<&Stage> {
        self.waiting.front()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.waiting.iter().flat_map(|turn| turn.names.iter().map(String::as_str))
    }

    /// Returns why the next stage starts, or `None` if it must wait. `now` is the time since the wait began.
    pub fn due(&mut self, now: Duration, rest: Rest) -> Option<Trigger> {
        if rest == Rest::Working {
            self.ready_since = None;
            return (now.saturating_sub(self.since) >= READY_TIMEOUT).then_some(Trigger::RetryPolicy);
        }
        let ready_since = *self.ready_since.get_or_insert(now);
        match rest {
            Rest::Settled => Some(Trigger::Rested),
            _ => (now.saturating_sub(ready_since) >= SETTLE_TIMEOUT).then_some(Trigger::Settling),
        }
    }

    /// Notes that the next group was powered on.
    pub fn taken(&mut self, now: Duration) {
        self.waiting.pop_front();
        (self.since, self.ready_since) = (now, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::machine::tests::machine;
    use RoleName::{ControlPlane, Etcd, LoadBalancer, Worker};

    fn names(groups: &[Vec<&Machine>]) -> Vec<String> {
        groups
            .iter()
            .map(|group| group.iter().map(|m| m.name.as_str()).collect::<Vec<_>>().join(" "))
            .collect()
    }

    fn topology() -> Vec<Machine> {
        let roles = [
            ("w1", Worker),
            ("cp1", ControlPlane),
            ("cp2", ControlPlane),
            ("ha1", LoadBalancer),
            ("cp3", ControlPlane),
            ("e1", Etcd),
            ("w2", Worker),
        ];
        roles.into_iter().enumerate().map(|(n, (name, role))| machine(n, name, role)).collect()
    }

    #[test]
    fn new_machines_come_after_what_they_need() {
        let machines = topology();
        let groups = order(&machines, |_| History::New);
        assert_eq!(names(&groups), ["e1 ha1", "cp1 cp2", "cp3", "w1", "w2"], "two of three form the cluster");
        let one = [machine(0, "cp1", ControlPlane)];
        assert_eq!(names(&order(&one, |_| History::New)), ["cp1"]);
        let five = ["cp1", "cp2", "cp3", "cp4", "cp5"];
        let five: Vec<Machine> = (0..).zip(five).map(|(n, name)| machine(n, name, ControlPlane)).collect();
        assert_eq!(
            names(&order(&five, |_| History::New)),
            ["cp1 cp2 cp3 cp4", "cp5"],
            "three of five form none"
        );
    }

    #[test]
    fn most_members_of_an_etcd_that_was_there_come_together() {
        let machines = topology();
        assert_eq!(
            names(&order(&machines, |_| History::WasOn)),
            ["e1 ha1", "cp1 cp2", "cp3", "w1", "w2"],
            "a power cut of all"
        );
        let lone = |m: &Machine| if m.name == "cp3" { History::IsOn } else { History::WasOn };
        assert_eq!(
            names(&order(&machines, lone)),
            ["e1 ha1", "cp3 cp1", "cp2", "w1", "w2"],
            "one that is on and waits for another"
        );
        let begun = |m: &Machine| if m.name == "cp2" { History::IsOn } else { History::New };
        assert_eq!(
            names(&order(&machines, begun)),
            ["e1 ha1", "cp2 cp1", "cp3", "w1", "w2"],
            "an `up` that was interrupted"
        );
    }

    #[test]
    fn a_turn_has_only_what_is_off_and_waits_for_all_before_it() {
        let machines = topology();
        let groups = order(&machines, |_| History::New);
        let mut turns = Stages::new(&groups, |m| m.name != "cp1");
        assert_eq!(turns.names().collect::<Vec<_>>(), ["cp2", "cp3", "w1", "w2"]);
        turns.taken(Duration::ZERO);
        assert_eq!(
            turns.next(),
            Some(&Stage {
                after: ["e1", "ha1", "cp1", "cp2"].map(str::to_owned).to_vec(),
                names: vec!["cp3".into()]
            })
        );
        assert!(Stages::new(&groups[..1], |_| true).next().is_none(), "the first group waits for no other");
    }

    #[test]
    fn a_turn_comes_at_rest_and_at_last_without_it() {
        let machines = topology();
        let at = Duration::from_secs;
        let mut turns = Stages::new(&order(&machines, |_| History::New), |_| true);
        assert_eq!(turns.due(at(10), Rest::Working), None);
        assert_eq!(turns.due(at(20), Rest::Settling), None);
        assert_eq!(turns.due(at(30), Rest::Settled), Some(Trigger::Rested));
        turns.taken(at(30));
        assert_eq!(turns.due(at(40), Rest::Settling), None);
        assert_eq!(turns.due(at(339), Rest::Settling), None);
        assert_eq!(turns.due(at(340), Rest::Settling), Some(Trigger::Settling));
        assert_eq!(turns.due(at(350), Rest::Working), None, "it was Ready, and is no more");
        assert_eq!(turns.due(at(360), Rest::Settling), None, "counted anew");
        assert_eq!(turns.due(at(1829), Rest::Working), None);
        assert_eq!(turns.due(at(1830), Rest::Working), Some(Trigger::RetryPolicy));
    }
}
