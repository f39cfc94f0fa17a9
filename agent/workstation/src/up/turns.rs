//! The order in which emulated machines are powered on where the host has fewer processors than they have.
//!
//! Powered on at once, they would take each other's processors for longer than kubeadm, etcd and the components'
//! leases wait. So each begins when those before it have come to rest: what others need first, then together as many control
//! planes as a cluster is formed by, then one machine after the other. An etcd that was there has its majority among them.

use std::collections::VecDeque;
use std::time::Duration;

use super::machine::Machine;
use model::formation::enough;
use model::role::types::RoleName;

/// How long a turn waits for machines that are Ready to come to rest. A join ends before that, and the next would
/// begin on top of it.
const SETTLING: Duration = Duration::from_secs(300);
/// How long a turn waits for machines that do not become Ready: they may themselves wait for a later one.
const PATIENCE: Duration = Duration::from_secs(1800);

/// What is known of a machine from an earlier `up`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Past {
    /// Its disk is new.
    New,
    /// It is off, and was on.
    WasOn,
    IsOn,
}

/// The order of the power-on: the machines of a group come at the same moment.
pub fn order(machines: &[Machine], past: impl Fn(&Machine) -> Past) -> Vec<Vec<&Machine>> {
    let with = |role: RoleName| machines.iter().filter(move |m| m.role == role);
    let mut groups: Vec<Vec<&Machine>> = Vec::new();
    // Members of an external etcd wait for each other, and load balancers for no other machine.
    groups.push(with(RoleName::Etcd).chain(with(RoleName::LoadBalancer)).collect());
    let mut control_planes: Vec<&Machine> = with(RoleName::ControlPlane).collect();
    // The sort is stable: machines that do not differ stay in the order of the cluster file.
    control_planes.sort_by_key(|m| match past(m) {
        Past::IsOn => 0,
        Past::WasOn => 1,
        Past::New => 2,
    });
    let rest = control_planes.split_off(enough(control_planes.len()));
    groups.push(control_planes);
    groups.extend(rest.into_iter().chain(with(RoleName::Worker)).map(|machine| vec![machine]));
    groups.retain(|group| !group.is_empty());
    groups
}

/// The state of the machines that come before a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    Working,
    /// The nodes are Ready, but not all of their pods.
    Settling,
    Settled,
}

/// A group whose machines are powered on later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    /// All machines of the groups before it.
    pub after: Vec<String>,
    pub names: Vec<String>,
}

/// Why a turn has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Because {
    Rested,
    /// The others are Ready for long enough, though not at rest.
    Settling,
    /// The others did not get Ready for a long time; perhaps they wait for this one.
    RetryPolicy,
}

/// The groups that are still off, and since when the next one waits.
#[derive(Debug, Default)]
pub struct Turns {
    waiting: VecDeque<Turn>,
    since: Duration,
    ready_since: Option<Duration>,
}

impl Turns {
    /// The turns of all groups but the first, which is powered on at once. `is_off` selects the machines that are to
    /// be powered on.
    pub fn new(groups: &[Vec<&Machine>], is_off: impl Fn(&Machine) -> bool) -> Self {
        let names = |group: &[&Machine]| group.iter().map(|m| m.name.clone()).collect::<Vec<_>>();
        let turn = |(n, group): (usize, &Vec<&Machine>)| Turn {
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

    pub fn next(&self) -> Option<&Turn> {
        self.waiting.front()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.waiting.iter().flat_map(|turn| turn.names.iter().map(String::as_str))
    }

    /// Why the next group's turn has come, and `None` before that; `now` is the time since the wait began.
    pub fn due(&mut self, now: Duration, rest: Rest) -> Option<Because> {
        if rest == Rest::Working {
            self.ready_since = None;
            return (now.saturating_sub(self.since) >= PATIENCE).then_some(Because::RetryPolicy);
        }
        let ready_since = *self.ready_since.get_or_insert(now);
        match rest {
            Rest::Settled => Some(Because::Rested),
            _ => (now.saturating_sub(ready_since) >= SETTLING).then_some(Because::Settling),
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
    use crate::up::machine::tests::machine;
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
        let groups = order(&machines, |_| Past::New);
        assert_eq!(names(&groups), ["e1 ha1", "cp1 cp2", "cp3", "w1", "w2"], "two of three form the cluster");
        let one = [machine(0, "cp1", ControlPlane)];
        assert_eq!(names(&order(&one, |_| Past::New)), ["cp1"]);
        let five = ["cp1", "cp2", "cp3", "cp4", "cp5"];
        let five: Vec<Machine> = (0..).zip(five).map(|(n, name)| machine(n, name, ControlPlane)).collect();
        assert_eq!(
            names(&order(&five, |_| Past::New)),
            ["cp1 cp2 cp3 cp4", "cp5"],
            "three of five form none"
        );
    }

    #[test]
    fn most_members_of_an_etcd_that_was_there_come_together() {
        let machines = topology();
        assert_eq!(
            names(&order(&machines, |_| Past::WasOn)),
            ["e1 ha1", "cp1 cp2", "cp3", "w1", "w2"],
            "a power cut of all"
        );
        let lone = |m: &Machine| if m.name == "cp3" { Past::IsOn } else { Past::WasOn };
        assert_eq!(
            names(&order(&machines, lone)),
            ["e1 ha1", "cp3 cp1", "cp2", "w1", "w2"],
            "one that is on and waits for another"
        );
        let begun = |m: &Machine| if m.name == "cp2" { Past::IsOn } else { Past::New };
        assert_eq!(
            names(&order(&machines, begun)),
            ["e1 ha1", "cp2 cp1", "cp3", "w1", "w2"],
            "an `up` that was interrupted"
        );
    }

    #[test]
    fn a_turn_has_only_what_is_off_and_waits_for_all_before_it() {
        let machines = topology();
        let groups = order(&machines, |_| Past::New);
        let mut turns = Turns::new(&groups, |m| m.name != "cp1");
        assert_eq!(turns.names().collect::<Vec<_>>(), ["cp2", "cp3", "w1", "w2"]);
        turns.taken(Duration::ZERO);
        assert_eq!(
            turns.next(),
            Some(&Turn {
                after: ["e1", "ha1", "cp1", "cp2"].map(str::to_owned).to_vec(),
                names: vec!["cp3".into()]
            })
        );
        assert!(Turns::new(&groups[..1], |_| true).next().is_none(), "the first group waits for no other");
    }

    #[test]
    fn a_turn_comes_at_rest_and_at_last_without_it() {
        let machines = topology();
        let at = Duration::from_secs;
        let mut turns = Turns::new(&order(&machines, |_| Past::New), |_| true);
        assert_eq!(turns.due(at(10), Rest::Working), None);
        assert_eq!(turns.due(at(20), Rest::Settling), None);
        assert_eq!(turns.due(at(30), Rest::Settled), Some(Because::Rested));
        turns.taken(at(30));
        assert_eq!(turns.due(at(40), Rest::Settling), None);
        assert_eq!(turns.due(at(339), Rest::Settling), None);
        assert_eq!(turns.due(at(340), Rest::Settling), Some(Because::Settling));
        assert_eq!(turns.due(at(350), Rest::Working), None, "it was Ready, and is no more");
        assert_eq!(turns.due(at(360), Rest::Settling), None, "counted anew");
        assert_eq!(turns.due(at(1829), Rest::Working), None);
        assert_eq!(turns.due(at(1830), Rest::Working), Some(Because::RetryPolicy));
    }
}
