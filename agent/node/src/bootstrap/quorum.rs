//! Decides whether to bootstrap a new cluster, and which nodes take part.
//!
//! The nodes agree by a Paxos vote ([`model::formation`]) before the first etcd member starts. They bootstrap only if a
//! majority of all candidates has fresh disks and no node reports an existing cluster.
//!
//! An etcd cluster that can still reach quorum has its data on so many nodes that the rest cannot be a majority. An
//! unreachable node, a blocked port or a slow boot therefore never creates a second cluster alongside it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use host::Host;
use host::api::formation::{Heard, ask};
use host::error::StepError;
use host::kube::{Credentials, KubeError};
use host::retry::{Attempt, Reason, RetryPolicy};
use model::formation::{Answer, Ballot, Formation, Participant, Question, Vote, decision, enough, majority};
use model::ports::WAITING_ROOM;
use model::role::NodeSpec;

/// How long the nodes wait for absent peers once enough nodes are present to bootstrap. A peer that starts later must
/// join, which is slower.
const ABSENT_PEER_GRACE: Duration = Duration::from_secs(10);
/// The delay between the proposals of consecutive nodes, in address order. Simultaneous proposals would reject each
/// other. The delay grows with each round, because the disks that store the votes may be slow.
const PROPOSAL_STAGGER: Duration = Duration::from_secs(3);

/// For this many rounds, a new formation needs a promise from every node that responded. Later rounds leave out a node
/// whose promise does not arrive in time.
const UNANIMOUS_ROUNDS: u64 = 5;

/// This node's view of the nodes that may bootstrap a cluster together.
pub struct Voters<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    may_form: BTreeSet<Ipv4Addr>,
    /// The CA that verifies the certificates of the peer servers.
    ca: &'a str,
    credentials: Credentials,
    /// The time since which a vote has been possible.
    ready: Option<Duration>,
    /// The highest ballot in the latest responses, and when this node first saw it.
    last: (Option<Ballot>, Duration),
}

/// The responses to a query, by node address.
type Answers = BTreeMap<Ipv4Addr, Answer>;

/// The result of sending one query to several nodes. `mute` nodes accept connections but give no valid response.
/// `silent` nodes are unreachable.
#[derive(Debug, Default, PartialEq)]
pub struct Round {
    answers: Answers,
    mute: Vec<Ipv4Addr>,
    silent: Vec<Ipv4Addr>,
}

/// The conclusion drawn from a round of responses.
#[derive(Debug, PartialEq)]
enum Decision {
    /// A majority has voted for this formation.
    Made(Formation),
    /// A vote can start. The listed nodes are absent and cannot take part.
    Propose(Vec<Ipv4Addr>),
    Wait(Reason),
}

fn disks(answers: &Answers) -> BTreeMap<Ipv4Addr, &str> {
    answers.iter().map(|(ip, answer)| (*ip, answer.voter.disk.as_str())).collect()
}

/// Returns a node's vote, unless its formation has lost too many disks to ever reach quorum.
fn vote_of<'a>(answer: &'a Answer, answers: &Answers) -> Option<&'a Vote> {
    answer.voter.vote.as_ref().filter(|vote| !vote.formation.is_lost(&disks(answers)))
}

impl<'a> Voters<'a> {
    /// The voters are this node and `others`. Their peer servers have certificates signed by `ca` and accept
    /// `credentials`.
    pub fn new(
        host: &'a dyn Host,
        spec: &'a NodeSpec,
        others: impl IntoIterator<Item = Ipv4Addr>,
        ca: &'a str,
        credentials: Credentials,
    ) -> Self {
        let may_form = others.into_iter().chain([spec.address()]).collect();
        Self { host, spec, may_form, ca, credentials, ready: None, last: (None, Duration::ZERO) }
    }

    /// Returns the timeout and the polling interval for waiting on the voters.
    pub fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(self.spec.deadlines.cluster) }
    }

    /// Queries every voter for its disk ID and its vote.
    pub fn ask(&self) -> Result<Round, StepError> {
        self.put(&Question::State, self.may_form.iter().copied()).map_err(refused)
    }

    fn put(&self, question: &Question, machines: impl Iterator<Item = Ipv4Addr>) -> Result<Round, KubeError> {
        let mut round = Round::default();
        for ip in machines {
            match ask(self.host, self.ca, &self.credentials, (ip, WAITING_ROOM).into(), question)? {
                Heard::Answer(answer) => _ = round.answers.insert(ip, *answer),
                Heard::Mute => round.mute.push(ip),
                Heard::Silent => round.silent.push(ip),
            }
        }
        Ok(round)
    }

    /// Whether a formation has been decided that includes this node with its current disk.
    pub fn has_seat(&self, round: &Round) -> bool {
        matches!(self.decide(round), Decision::Made(formation) if self.is_in(&formation, round))
    }

    fn is_in(&self, formation: &Formation, round: &Round) -> bool {
        let own = self.spec.address();
        round.answers.get(&own).is_some_and(|answer| formation.has(own, &answer.voter.disk))
    }

    /// Advances the vote. Call this while no existing cluster is reachable.
    ///
    /// Returns `Ready` once the decided formation includes this node and this node has voted for it.
    pub fn go_on(&mut self, round: &Round) -> Attempt<Formation> {
        match self.decide(round) {
            Decision::Made(formation) if !self.is_in(&formation, round) => {
                Attempt::NotYet(self.exists(formation.seats.into_keys()))
            }
            Decision::Made(formation) if self.has_voted_for(&formation, round) => Attempt::Ready(formation),
            // Propose again to record this node's own vote, so that later queries to this node reveal the decision.
            Decision::Made(_) => self.propose(round),
            Decision::Propose(absent) => match self.wait_for_turn(round, &absent) {
                Some(reason) if absent.is_empty() => Attempt::Silent(reason),
                Some(reason) => Attempt::NotYet(reason),
                None => self.propose(round),
            },
            Decision::Wait(reason) => {
                self.ready = None;
                Attempt::NotYet(reason)
            }
        }
    }

    fn has_voted_for(&self, formation: &Formation, round: &Round) -> bool {
        let vote = round.answers.get(&self.spec.address()).and_then(|own| own.voter.vote.as_ref());
        vote.is_some_and(|vote| vote.formation == *formation)
    }

    /// Returns a message that lists the nodes left out of `formation`, or `None` if all take part.
    pub fn without(&self, formation: &Formation) -> Option<String> {
        let absent = self.may_form.iter().copied().filter(|ip| !formation.seats.contains_key(ip));
        let absent = self.names(absent);
        (!absent.is_empty()).then(|| {
            format!(
                "bootstrapping the cluster without {absent} (no response yet), because a majority of the nodes have new disks"
            )
        })
    }

    /// If replaced disks permanently prevent this formation's etcd from reaching quorum, returns the names of those
    /// nodes.
    pub fn replaced(&self, formation: &Formation, round: &Round) -> Option<String> {
        let disks = disks(&round.answers);
        let replaced =
            disks.iter().filter(|(ip, disk)| formation.seats.contains_key(ip) && !formation.has(**ip, disk));
        formation.is_lost(&disks).then(|| self.names(replaced.map(|(ip, _)| *ip)))
    }

    /// Decides what to do next from the votes and disk states that the nodes reported.
    fn decide(&self, round: &Round) -> Decision {
        let (answers, all) = (&round.answers, self.may_form.len());
        let is_other = |answer: &Answer| answer.may_form != self.may_form;
        // Ignore the votes of nodes with a different candidate list, because their majority is a different number.
        let voters = || answers.values().filter(|answer| !is_other(answer));
        let votes = || voters().filter_map(|answer| vote_of(answer, answers));
        if let Some(vote) = decision(votes(), all) {
            return Decision::Made(vote.formation.clone());
        }
        let those = |is: &dyn Fn(&Answer) -> bool| -> Vec<Ipv4Addr> {
            answers.iter().filter(|(_, answer)| is(answer)).map(|(ip, _)| *ip).collect()
        };
        let members =
            those(&|answer| answer.has_cluster && (is_other(answer) || vote_of(answer, answers).is_none()));
        if !members.is_empty() {
            return Decision::Wait(self.exists(members));
        }
        let others = those(&is_other);
        if !others.is_empty() {
            return Decision::Wait(Reason::new(
                format!("the seed of {} lists different peers than this node's seed", self.names(others)),
                "boot all nodes with seeds from the same `kindling render` run",
            ));
        }
        // A formation that already has votes may have been decided by absent nodes. A majority is enough to complete
        // that vote.
        let is_begun = votes().next().is_some();
        let least = if is_begun { majority(all) } else { enough(all) };
        // This node must store its own promise on disk. Otherwise it could use one ballot for two proposals.
        let is_heard = answers.contains_key(&self.spec.address());
        if is_heard && answers.len() >= least && (round.mute.is_empty() || is_begun) {
            return Decision::Propose([&round.silent[..], &round.mute].concat());
        }
        Decision::Wait(self.missing(round, least))
    }

    fn exists(&self, members: impl IntoIterator<Item = Ipv4Addr>) -> Reason {
        format!("a cluster already exists on {}, but is not responding yet", self.names(members)).into()
    }

    /// Explains why too few nodes have responded.
    fn missing(&self, round: &Round, least: usize) -> Reason {
        let mut why = Vec::new();
        if !round.silent.is_empty() {
            let those = self.names(round.silent.iter().copied());
            why.push(format!("no agent is reachable on port {WAITING_ROOM} of {those}"));
        }
        if !round.mute.is_empty() {
            let those = self.names(round.mute.iter().copied());
            why.push(format!("port {WAITING_ROOM} of {those} is open but returns no valid response"));
        }
        let whom = self.names(round.silent.iter().chain(&round.mute).copied());
        let (new, all) = (round.answers.len(), self.may_form.len());
        Reason::new(
            format!(
                "cannot determine whether a cluster already exists on {whom}: {}; {new} of {all} nodes have new disks, bootstrap requires {least}",
                why.join(", ")
            ),
            format!(
                "power on {whom} and allow port {WAITING_ROOM} between the nodes; cluster bootstrap starts when {least} nodes report a new disk"
            ),
        )
    }

    /// Returns why this node must still wait before it proposes, or `None` if it may propose.
    ///
    /// It first waits for absent peers, and then for the nodes with lower addresses to propose.
    fn wait_for_turn(&mut self, round: &Round, absent: &[Ipv4Addr]) -> Option<Reason> {
        let now = self.host.now();
        let last = last_ballot(&round.answers);
        if last != self.last.0 {
            self.last = (last, now);
        }
        let grace = if absent.is_empty() { Duration::ZERO } else { ABSENT_PEER_GRACE };
        let since = *self.ready.get_or_insert(now) + grace;
        let before = round.answers.range(..self.spec.address()).count() as u32;
        let rounds = last.map_or(1, |last| u32::try_from(last.round).unwrap_or(u32::MAX).clamp(1, 10));
        if now >= since.max(self.last.1) + PROPOSAL_STAGGER * before * rounds {
            return None;
        }
        Some(if absent.is_empty() {
            AGREEING.into()
        } else {
            let (absent, grace) = (self.names(absent.iter().copied()), ABSENT_PEER_GRACE.as_secs());
            format!(
                "no response from {absent} yet; the other nodes will bootstrap the cluster after {grace} s"
            )
            .into()
        })
    }

    /// Requests promises and then votes from the nodes that responded. The next attempt reads the outcome.
    fn propose(&self, round: &Round) -> Attempt<Formation> {
        match self.put_to_vote(round) {
            Ok(()) => Attempt::Silent(AGREEING.into()),
            Err(error) => Attempt::Never(refused(error)),
        }
    }

    fn put_to_vote(&self, round: &Round) -> Result<(), KubeError> {
        let round_before = last_ballot(&round.answers).map_or(0, |last| last.round);
        let ballot = Ballot { round: round_before + 1, by: self.spec.address() };
        let voters = || round.answers.keys().copied();
        let mut promised = self.put(&Question::Promise(ballot), voters())?.answers;
        promised
            .retain(|_, answer| answer.voter.promised == Some(ballot) && answer.may_form == self.may_form);
        if !promised.contains_key(&ballot.by) {
            return Ok(());
        }
        let all = self.may_form.len();
        // If a promise is missing, try another round first: a node that is left out must join, which is slower.
        let is_complete = promised.len() == round.answers.len() || ballot.round > UNANIMOUS_ROUNDS;
        let voted = promised.values().filter_map(|answer| vote_of(answer, &promised));
        let formation = match voted.max_by_key(|vote| vote.ballot) {
            Some(vote) if promised.len() >= majority(all) => vote.formation.clone(),
            None if is_complete
                && promised.len() >= enough(all)
                && promised.values().all(|answer| !answer.has_cluster) =>
            {
                new_formation(ballot, &promised)
            }
            _ => return Ok(()),
        };
        self.put(&Question::Vote(Vote { ballot, formation }), voters()).map(|_| ())
    }

    fn names(&self, machines: impl IntoIterator<Item = Ipv4Addr>) -> String {
        let name = |ip: Ipv4Addr| {
            let name = self.spec.hosts.iter().find(|(_, address)| **address == ip);
            name.map_or_else(|| ip.to_string(), |(name, _)| name.to_string())
        };
        machines.into_iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

fn last_ballot(answers: &Answers) -> Option<Ballot> {
    answers.values().filter_map(|answer| answer.voter.promised).max()
}

const AGREEING: &str = "voting on which nodes bootstrap the cluster";

fn new_formation(ballot: Ballot, promised: &Answers) -> Formation {
    let seat = |answer: &Answer| Participant { name: answer.name.clone(), disk: answer.voter.disk.clone() };
    let seats: BTreeMap<Ipv4Addr, Participant> =
        promised.iter().map(|(ip, answer)| (*ip, seat(answer))).collect();
    // The token is unique, because a node with the same disk never proposes twice in one round.
    let token = format!("{}-{}", seats[&ballot.by].disk, ballot.round);
    Formation { token, seats }
}

/// Converts a TLS or client error into a step error. Such a peer must not count as absent, because it may belong to an
/// existing cluster.
pub fn refused(error: KubeError) -> StepError {
    match error {
        KubeError::Ended { .. } => Reason::from(error).into(),
        KubeError::Clock { .. } => StepError::transient(
            error.to_string(),
            "correct the clock on this node or on the peer, then wait for the automatic retry; with a shell on both nodes: compare `date -u`",
        ),
        KubeError::Untrusted { address, reason } => StepError::transient(
            format!("the host at {address} does not belong to this cluster: {reason}"),
            "if two clusters share an address, choose a different VIP; if the seeds were rendered with different secrets, boot all nodes with seeds from the same `kindling render` run",
        ),
        error => StepError::permanent(error.to_string(), "render the seeds again with `kindling render`"),
    }
}
