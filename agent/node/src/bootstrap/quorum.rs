//! Decides whether to bootstrap a new cluster, and which nodes take part.
//!
//! The candidates are the nodes that run etcd: the control plane nodes, or the external etcd nodes. Before the first
//! etcd member starts, the candidates use Paxos to agree on a [`Formation`]: the list of nodes that bootstrap the
//! cluster together. The nodes bootstrap only if both conditions hold:
//! - A majority of all candidates have new disks. A disk is new if it holds no cluster data.
//! - No node reports an existing cluster.
//!
//! An existing etcd cluster needs its data on a majority of its members. While that data exists, too few candidates
//! have new disks to bootstrap another cluster. An unreachable node, a blocked port or a slow boot therefore never
//! leads to a second cluster.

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

/// How long to wait for absent peers once enough nodes are present to bootstrap the cluster. A peer that starts later
/// must join the running cluster, which is slower than taking part in the bootstrap.
const ABSENT_PEER_GRACE: Duration = Duration::from_secs(10);
/// The base delay between the Paxos proposals of two nodes. Simultaneous proposals would block each other, so the nodes
/// propose one at a time, in IP address order. The delay is multiplied by the round number (at most 10), to give nodes
/// with slow disks more time to store their votes.
const PROPOSAL_STAGGER: Duration = Duration::from_secs(3);

/// The number of Paxos rounds that try to include every reachable node in the bootstrap. In these first rounds, the
/// proposer starts another round if a reachable node's promise is missing. In later rounds, the proposer continues
/// without that node.
const UNANIMOUS_ROUNDS: u64 = 5;

/// The nodes that vote on bootstrapping a cluster, and the state that this node needs to run the vote.
pub struct Voters<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    may_form: BTreeSet<Ipv4Addr>,
    /// The CA that verifies the certificates of the peer servers.
    ca: &'a str,
    credentials: Credentials,
    /// When enough nodes became available to start a vote. `None` while a vote is not possible.
    ready: Option<Duration>,
    /// The highest Paxos ballot in the peers' latest responses, and the time at which this node first saw that ballot.
    last: (Option<Ballot>, Duration),
}

/// The peer servers' responses to one query, by node address.
type Answers = BTreeMap<Ipv4Addr, Answer>;

/// The result of sending one query to the peer servers of several nodes.
#[derive(Debug, Default, PartialEq)]
pub struct Round {
    answers: Answers,
    /// The nodes that accepted the connection but gave no valid response.
    mute: Vec<Ipv4Addr>,
    /// The nodes that were unreachable.
    silent: Vec<Ipv4Addr>,
}

/// The state of the vote on bootstrapping the cluster, as derived from the nodes' responses.
#[derive(Debug, PartialEq)]
enum Decision {
    /// A majority has agreed on which nodes bootstrap the cluster.
    Made(Formation),
    /// Enough nodes have responded to start a vote. Holds the addresses of the absent nodes, which cannot take part.
    Propose(Vec<Ipv4Addr>),
    Wait(Reason),
}

fn disks(answers: &Answers) -> BTreeMap<Ipv4Addr, &str> {
    answers.iter().map(|(ip, answer)| (*ip, answer.voter.disk.as_str())).collect()
}

/// Returns the vote in a node's response, or `None` if there is no vote or the vote is obsolete.
///
/// A vote lists the nodes that bootstrap the cluster. A listed node loses its etcd data if its disk is replaced. The
/// vote is obsolete once too few of the original disks remain for etcd to reach quorum.
fn vote_of<'a>(answer: &'a Answer, answers: &Answers) -> Option<&'a Vote> {
    answer.voter.vote.as_ref().filter(|vote| !vote.formation.is_lost(&disks(answers)))
}

impl<'a> Voters<'a> {
    /// Creates the set of voting nodes from this node and the addresses in `others`.
    ///
    /// `ca` verifies the certificates of the nodes' peer servers. `credentials` authenticates this node to those
    /// servers.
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

    /// Returns the timeout and the polling interval to use while waiting for the bootstrap vote.
    pub fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(self.spec.deadlines.cluster) }
    }

    /// Queries the peer server of every voting node for the node's disk ID and its current vote.
    pub fn query(&self) -> Result<Round, StepError> {
        self.put(&Question::State, self.may_form.iter().copied()).map_err(refused)
    }

    fn put(&self, question: &Question, nodes: impl Iterator<Item = Ipv4Addr>) -> Result<Round, KubeError> {
        let mut round = Round::default();
        for ip in nodes {
            match ask(self.host, self.ca, &self.credentials, (ip, WAITING_ROOM).into(), question)? {
                Heard::Answer(answer) => _ = round.answers.insert(ip, *answer),
                Heard::Mute => round.mute.push(ip),
                Heard::Silent => round.silent.push(ip),
            }
        }
        Ok(round)
    }

    /// Whether a majority has selected this node to take part in the bootstrap. Returns `false` if this node's disk was
    /// replaced after the vote.
    pub fn is_participant(&self, round: &Round) -> bool {
        matches!(self.decide(round), Decision::Made(formation) if self.is_in(&formation, round))
    }

    fn is_in(&self, formation: &Formation, round: &Round) -> bool {
        let own = self.spec.address();
        round.answers.get(&own).is_some_and(|answer| formation.has(own, &answer.voter.disk))
    }

    /// Takes the next step in the vote on which nodes bootstrap the cluster. Call this method repeatedly while no
    /// existing cluster is reachable.
    ///
    /// Returns `Ready` with the selected nodes once both conditions hold:
    /// - A majority has agreed on a selection that includes this node.
    /// - This node has voted for that selection too.
    pub fn advance(&mut self, round: &Round) -> Attempt<Formation> {
        match self.decide(round) {
            Decision::Made(formation) if !self.is_in(&formation, round) => {
                Attempt::NotYet(self.exists(formation.seats.into_keys()))
            }
            Decision::Made(formation) if self.has_voted_for(&formation, round) => Attempt::Ready(formation),
            // Propose again to record this node's own vote, so that later queries to this node reveal the decision.
            Decision::Made(_) => self.propose(round),
            Decision::Propose(absent) => match self.wait_before_proposing(round, &absent) {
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

    /// Returns a message that lists the nodes that were not selected to bootstrap the cluster, or `None` if all nodes
    /// were selected.
    pub fn absent_nodes_message(&self, formation: &Formation) -> Option<String> {
        let absent = self.may_form.iter().copied().filter(|ip| !formation.seats.contains_key(ip));
        let absent = self.names(absent);
        (!absent.is_empty()).then(|| {
            format!(
                "bootstrapping the cluster without {absent} (no response yet); this is safe, because a majority of the nodes report that they have no cluster data"
            )
        })
    }

    /// Checks whether disk replacements have left the nodes in `formation` permanently unable to reach etcd quorum. If
    /// so, returns the names of the nodes whose disks were replaced after the vote. Otherwise returns `None`.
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
        // If any node has voted, the absent nodes may already have completed a majority for that proposal. A simple
        // majority is enough to finish such a vote.
        let is_begun = votes().next().is_some();
        let least = if is_begun { majority(all) } else { enough(all) };
        // This node must store its own promise on disk. Otherwise it could use one ballot for two proposals.
        let has_own_response = answers.contains_key(&self.spec.address());
        if has_own_response && answers.len() >= least && (round.mute.is_empty() || is_begun) {
            return Decision::Propose([&round.silent[..], &round.mute].concat());
        }
        Decision::Wait(self.missing(round, least))
    }

    fn exists(&self, members: impl IntoIterator<Item = Ipv4Addr>) -> Reason {
        format!("a cluster already exists on {}, but is not responding yet", self.names(members)).into()
    }

    /// Builds the message and remedy for a vote that cannot start because some nodes have not responded. `least` is the
    /// number of nodes that the vote requires.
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
                "power on {whom} and allow port {WAITING_ROOM} between the nodes; cluster bootstrap starts when {least} nodes report a new disk with no cluster data"
            ),
        )
    }

    /// Returns why this node must wait before it starts a Paxos proposal, or `None` if it may propose now.
    ///
    /// The node first waits for absent peers. It then gives the nodes with lower IP addresses time to propose first.
    fn wait_before_proposing(&mut self, round: &Round, absent: &[Ipv4Addr]) -> Option<Reason> {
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
            VOTING_MESSAGE.into()
        } else {
            let (absent, grace) = (self.names(absent.iter().copied()), ABSENT_PEER_GRACE.as_secs());
            format!(
                "no response from {absent} yet; the other nodes will bootstrap the cluster after {grace} s"
            )
            .into()
        })
    }

    /// Runs one Paxos round: requests promises, and then votes, from the nodes that responded. The outcome is not
    /// returned. The caller sees the outcome the next time it queries the nodes.
    fn propose(&self, round: &Round) -> Attempt<Formation> {
        match self.put_to_vote(round) {
            Ok(()) => Attempt::Silent(VOTING_MESSAGE.into()),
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

    fn names(&self, nodes: impl IntoIterator<Item = Ipv4Addr>) -> String {
        let name = |ip: Ipv4Addr| {
            let name = self.spec.hosts.iter().find(|(_, address)| **address == ip);
            name.map_or_else(|| ip.to_string(), |(name, _)| name.to_string())
        };
        nodes.into_iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

fn last_ballot(answers: &Answers) -> Option<Ballot> {
    answers.values().filter_map(|answer| answer.voter.promised).max()
}

const VOTING_MESSAGE: &str = "voting on which nodes bootstrap the cluster";

fn new_formation(ballot: Ballot, promised: &Answers) -> Formation {
    let seat = |answer: &Answer| Participant { name: answer.name.clone(), disk: answer.voter.disk.clone() };
    let seats: BTreeMap<Ipv4Addr, Participant> =
        promised.iter().map(|(ip, answer)| (*ip, seat(answer))).collect();
    // The token is unique, because a node with the same disk never proposes twice in one round.
    let token = format!("{}-{}", seats[&ballot.by].disk, ballot.round);
    Formation { token, seats }
}

/// Converts a TLS or client error from a request to a peer into a step error.
///
/// The step fails instead of treating the peer as absent, because the peer may belong to an existing cluster.
pub fn refused(error: KubeError) -> StepError {
    match error {
        KubeError::Ended { .. } => Reason::from(error).into(),
        KubeError::Clock { .. } => StepError::transient(
            error.to_string(),
            "correct the clock on this node or on the peer, then wait for the automatic retry; if you have a shell on both nodes, compare their clocks with `date -u`",
        ),
        KubeError::Untrusted { address, reason } => StepError::transient(
            format!("the host at {address} does not belong to this cluster: {reason}"),
            "if another cluster uses this address as its VIP, choose a different VIP for this cluster; if the seeds were rendered with different secrets, boot all nodes with seeds from the same `kindling render` run",
        ),
        error => StepError::permanent(error.to_string(), "render the seeds again with `kindling render`"),
    }
}
