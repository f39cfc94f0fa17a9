//! The agreement on which machines form a new cluster: made once, by a majority of all that may.
//!
//! It is one decision by Paxos (Lamport, "Paxos Made Simple", <https://lamport.azurewebsites.net/pubs/paxos-simple.pdf>):
//! each machine is a voter that keeps its promise and its vote on its disk, and any of them may propose. A majority agrees on a
//! formation before the first etcd starts, because etcd derives the identity of a cluster and of its members from their URLs and
//! from a token: without a token of its own a new cluster would take a member of an earlier one, whose disk comes back, for its
//! own.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::role::types::DnsName;

/// Where machines ask each other, by POST at the port of the waiting room.
pub const PATH: &str = "/kindling/formation";

/// A proposal's number: a later one has a higher round, and no two machines have the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    pub round: u64,
    pub by: Ipv4Addr,
}

/// A machine that takes part, with the mark of its disk: with another disk it is a new machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    pub name: DnsName,
    pub disk: String,
}

/// What is agreed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Formation {
    /// No other formation has it.
    pub token: String,
    pub seats: BTreeMap<Ipv4Addr, Participant>,
}

impl Formation {
    /// Whether the machine at this address takes part, with this disk.
    pub fn has(&self, address: Ipv4Addr, disk: &str) -> bool {
        self.seats.get(&address).is_some_and(|seat| seat.disk == disk)
    }

    /// Whether its etcd can never have a majority, as too many machines have another disk now. `disks` are those that are known.
    pub fn is_lost(&self, disks: &BTreeMap<Ipv4Addr, &str>) -> bool {
        let is_replaced =
            |(ip, seat): (&Ipv4Addr, &Participant)| disks.get(ip).is_some_and(|disk| *disk != seat.disk);
        let replaced = self.seats.iter().filter(|seat| is_replaced(*seat)).count();
        self.seats.len() - replaced < majority(self.seats.len())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    pub ballot: Ballot,
    pub formation: Formation,
}

/// What a machine keeps on its disk of the questions that it has answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    /// The mark of this disk, random.
    pub disk: String,
    /// No vote is given in an earlier ballot.
    pub promised: Option<Ballot>,
    pub vote: Option<Vote>,
}

/// A question to a machine. Its answer shows whether it did what was asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Question {
    /// What it has promised and voted so far.
    State,
    /// To take part in no earlier ballot any more.
    Promise(Ballot),
    Vote(Vote),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub name: DnsName,
    /// The machines that may form the cluster, by the seed of the one that answers.
    pub may_form: BTreeSet<Ipv4Addr>,
    /// Whether the machine knows of a cluster: its disk has a part of one, or its seed was rendered with the help of one.
    pub has_cluster: bool,
    pub voter: Voter,
}

impl Voter {
    pub fn new(disk: String) -> Self {
        Self { disk, promised: None, vote: None }
    }

    /// Does what is asked, unless that breaks a promise. Returns whether there is something new to be kept before the answer.
    pub fn hear(&mut self, question: &Question) -> bool {
        let (ballot, vote) = match question {
            Question::State => return false,
            Question::Promise(ballot) => (*ballot, None),
            Question::Vote(vote) => (vote.ballot, Some(vote)),
        };
        // A vote may come in the ballot that was promised last, a promise is given once.
        let is_late = self.promised.is_some_and(|last| ballot < last || (ballot == last && vote.is_none()));
        if is_late || (vote.is_some() && self.vote.as_ref() == vote) {
            return false;
        }
        self.promised = Some(ballot);
        if let Some(vote) = vote {
            self.vote = Some(vote.clone());
        }
        true
    }
}

/// More than half of so many.
pub fn majority(all: usize) -> usize {
    all / 2 + 1
}

/// The least number of machines that may form a cluster, of so many that may: a majority, and so many that all others with as
/// many new disks as the cluster can lose are none. Four of five, as three of them would go on with two.
pub fn enough(all: usize) -> usize {
    let others = all - majority(all);
    (majority(all)..all).find(|seats| majority(*seats) > others).unwrap_or(all)
}

/// The vote that a majority of so many has given in one ballot: it is the decision, and every later vote is the same.
pub fn decision<'a>(votes: impl IntoIterator<Item = &'a Vote>, all: usize) -> Option<&'a Vote> {
    let mut counts: BTreeMap<Ballot, usize> = BTreeMap::new();
    for vote in votes {
        let count = counts.entry(vote.ballot).or_default();
        *count += 1;
        if *count >= majority(all) {
            return Some(vote);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A generator of numbers that are random enough (Knuth's MMIX), and the same in every run.
    struct Random(u64);

    impl Random {
        fn below(&mut self, end: usize) -> usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) as usize % end
        }
    }

    fn address(n: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 0, n as u8 + 1)
    }

    /// A machine that proposes, as far as it has come.
    #[derive(Clone)]
    enum Proposer {
        Asks { ballot: Ballot, promised: BTreeMap<usize, Voter> },
        Votes { vote: Vote },
    }

    /// A question or its answer is lost now and then, every machine proposes whenever it likes, and each step is taken in any
    /// order.
    fn agree(all: usize, seed: u64) -> Option<Formation> {
        let mut random = Random(seed);
        let mut voters: Vec<Voter> = (0..all).map(|n| Voter::new(format!("disk-{n}"))).collect();
        let mut proposers: Vec<Option<Proposer>> = vec![None; all];
        let mut decided: Option<Formation> = None;
        for round in 0..60 * all {
            let n = random.below(all);
            let other = random.below(all);
            let (is_heard, is_answered, goes_on) =
                (random.below(5) > 0, random.below(5) > 0, random.below(12) > 0);
            let mut ask = |question: Question| {
                if is_heard {
                    voters[other].hear(&question);
                }
                (is_heard && is_answered).then(|| voters[other].clone())
            };
            proposers[n] = match proposers[n].take() {
                Some(Proposer::Asks { ballot, mut promised }) if goes_on => {
                    let answer = ask(Question::Promise(ballot)).filter(|v| v.promised == Some(ballot));
                    promised.extend(answer.map(|voter| (other, voter)));
                    if promised.len() < majority(all) {
                        Some(Proposer::Asks { ballot, promised })
                    } else {
                        let last = promised.values().filter_map(|v| v.vote.as_ref()).max_by_key(|v| v.ballot);
                        let formation = last.map_or_else(
                            || Formation { token: format!("{n} in {round}"), seats: BTreeMap::new() },
                            |vote| vote.formation.clone(),
                        );
                        Some(Proposer::Votes { vote: Vote { ballot, formation } })
                    }
                }
                Some(Proposer::Votes { vote }) if goes_on => {
                    ask(Question::Vote(vote.clone()));
                    Some(Proposer::Votes { vote })
                }
                // It begins, or begins anew as if nothing had been.
                _ => {
                    let round = voters[n].promised.map_or(1, |last| last.round + 1);
                    Some(Proposer::Asks {
                        ballot: Ballot { round, by: address(n) },
                        promised: BTreeMap::new(),
                    })
                }
            };
            if let Some(vote) = decision(voters.iter().filter_map(|voter| voter.vote.as_ref()), all) {
                let first = decided.get_or_insert_with(|| vote.formation.clone());
                assert_eq!(*first, vote.formation, "a second decision of {all} machines by seed {seed}");
            }
        }
        decided
    }

    #[test]
    fn whatever_is_lost_no_two_formations_are_agreed_on() {
        for all in 1..6 {
            let decided = (0..2000).filter(|seed| agree(all, *seed).is_some()).count();
            assert!(decided > 1000, "{all} machines came to a decision {decided} times of 2000");
        }
    }

    #[test]
    fn a_promise_is_kept() {
        let ballot = |round| Ballot { round, by: address(0) };
        let vote = |round: u64| {
            let formation = Formation { token: round.to_string(), seats: BTreeMap::new() };
            Question::Vote(Vote { ballot: ballot(round), formation })
        };
        let mut voter = Voter::new("disk".into());
        assert!(!voter.hear(&Question::State) && voter.hear(&Question::Promise(ballot(2))));
        let before = voter.clone();
        for late in [Question::Promise(ballot(1)), Question::Promise(ballot(2)), vote(1)] {
            assert!(!voter.hear(&late) && voter == before, "{late:?}");
        }
        assert!(voter.hear(&vote(2)) && !voter.hear(&vote(2)) && voter.hear(&vote(3)));
        assert_eq!(voter.promised, Some(ballot(3)));
    }

    #[test]
    fn no_cluster_that_serves_is_outvoted_by_new_disks() {
        let least: Vec<usize> = (1..10).map(enough).collect();
        assert_eq!(least, [1, 2, 2, 3, 4, 4, 6, 6, 8]);
        for all in 1..10 {
            for seats in enough(all)..=all {
                assert!(majority(seats) + majority(all) > all, "{seats} of {all}");
            }
        }
    }
}
