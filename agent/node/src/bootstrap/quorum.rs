//! Decides whether to bootstrap a new cluster, and which nodes bootstrap it.
//!
//! The voting nodes are the nodes that run etcd: either the control plane nodes or the external etcd nodes. Before the
//! first etcd member starts, the voting nodes use Paxos to agree on a [`Formation`]: the list of nodes that bootstrap
//! the cluster together. They bootstrap a cluster only if both conditions hold:
//! - A majority of the voting nodes have new disks. A disk is new if it holds no cluster data.
//! - No node reports an existing cluster.
//!
//! An existing etcd cluster needs its data on a majority of its members. While those members keep their data, too few
//! voting nodes have new disks to bootstrap another cluster. An unreachable node, a blocked port or a slow boot
//! therefore never leads to a second cluster.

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

/// How long to wait for the remaining nodes once enough nodes have responded to bootstrap a new cluster. The wait is
/// worthwhile because a node that misses the bootstrap must join the running cluster, which is slower.
const ABSENT_PEER_GRACE: Duration = Duration::from_secs(10);
/// The base delay between one node's Paxos proposal to bootstrap a cluster and the next node's proposal. Simultaneous
/// proposals would block each other, so the nodes propose one at a time, in IP address order.
///
/// The delay is multiplied by the Paxos round number, up to a factor of 10. The longer delay gives nodes with slow
/// disks more time to store their votes.
const PROPOSAL_STAGGER: Duration = Duration::from_secs(3);

/// The number of Paxos rounds in which a proposal to bootstrap a new cluster must include every reachable node. In
/// these first rounds, the proposer starts another round if a reachable node has not sent its Paxos promise. In later
/// rounds, the proposer leaves that node out.
const UNANIMOUS_ROUNDS: u64 = 5;

/// The nodes that vote on bootstrapping a new cluster, and the state that this node needs to query them and make
/// proposals. The voting nodes are the nodes that run etcd.
pub struct Voters<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    may_form: BTreeSet<Ipv4Addr>,
    /// The CA certificate used to verify each voting node's peer server (see `peer_server.rs`).
    ca: &'a str,
    credentials: Credentials,
    /// The time since which enough nodes have been responding to vote on bootstrapping a cluster. `None` while voting
    /// is not possible.
    ready: Option<Duration>,
    /// The highest Paxos ballot (proposal number) in the voting nodes' latest responses, and the time at which this
    /// node first saw that ballot.
    last: (Option<Ballot>, Duration),
}

/// The responses to one query about bootstrapping a cluster, keyed by the address of the responding node.
type Answers = BTreeMap<Ipv4Addr, Answer>;

/// The result of sending the same query to several of the nodes that vote on bootstrapping a cluster.
#[derive(Debug, Default, PartialEq)]
pub struct Round {
    answers: Answers,
    /// The nodes that accepted the connection but gave no valid response.
    mute: Vec<Ipv4Addr>,
    /// The nodes that were unreachable.
    silent: Vec<Ipv4Addr>,
}

/// The state of the vote on bootstrapping a new cluster, as derived from the voting nodes' responses.
#[derive(Debug, PartialEq)]
enum Decision {
    /// A majority of the voting nodes has agreed on which nodes bootstrap the cluster.
    Made(Formation),
    /// Enough nodes have responded for this node to propose bootstrapping a cluster. Holds the addresses of the nodes
    /// that gave no valid response. A new proposal leaves those nodes out.
    Propose(Vec<Ipv4Addr>),
    Wait(Reason),
}

fn disks(answers: &Answers) -> BTreeMap<Ipv4Addr, &str> {
    answers.iter().map(|(ip, answer)| (*ip, answer.voter.disk.as_str())).collect()
}

/// Returns the Paxos vote that a node reported in `answer`. Returns `None` if the node has not voted or its vote is
/// obsolete.
///
/// A vote lists the nodes that should bootstrap the cluster, with their disk IDs. A listed node loses its etcd data if
/// its disk is replaced. The vote is obsolete if `answers` shows that too few of the listed disks remain for etcd to
/// reach quorum.
fn vote_of<'a>(answer: &'a Answer, answers: &Answers) -> Option<&'a Vote> {
    answer.voter.vote.as_ref().filter(|vote| !vote.formation.is_lost(&disks(answers)))
}

impl<'a> Voters<'a> {
    /// Creates the set of nodes that vote on bootstrapping a cluster: this node and the nodes at the addresses in
    /// `others`.
    ///
    /// `ca` verifies the TLS certificates of the voting nodes. `credentials` authenticates this node to the voting
    /// nodes.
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

    /// Returns the timeout and the polling interval to use while waiting for the nodes to agree on bootstrapping a
    /// cluster.
    pub fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(self.spec.deadlines.cluster) }
    }

    /// Queries every node that votes on bootstrapping a cluster. Each node reports its current vote, whether it has
    /// evidence of an existing cluster, and the random ID that identifies its disk.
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

    /// Whether a majority of the voting nodes has agreed on a list of nodes that bootstrap the new cluster, and the
    /// list includes this node. Returns `false` if this node's disk was replaced after the list was agreed.
    pub fn is_participant(&self, round: &Round) -> bool {
        matches!(self.decide(round), Decision::Made(formation) if self.is_in(&formation, round))
    }

    fn is_in(&self, formation: &Formation, round: &Round) -> bool {
        let own = self.spec.address();
        round.answers.get(&own).is_some_and(|answer| formation.has(own, &answer.voter.disk))
    }

    /// Takes the next step toward agreeing on the list of nodes that bootstrap a new cluster. Call this method
    /// repeatedly while no existing cluster is reachable.
    ///
    /// Returns `Ready` with the list once both conditions hold:
    /// - A majority of the voting nodes has voted for the same list, and the list includes this node.
    /// - This node has voted for that list too.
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

    /// Returns a message that lists the voting nodes that are not in `formation`, the agreed list of nodes that
    /// bootstrap the cluster. Returns `None` if `formation` includes every voting node.
    pub fn absent_nodes_message(&self, formation: &Formation) -> Option<String> {
        let absent = self.may_form.iter().copied().filter(|ip| !formation.seats.contains_key(ip));
        let absent = self.names(absent);
        (!absent.is_empty()).then(|| {
            format!(
                "bootstrapping the cluster without {absent} (no response yet); this is safe, because a majority of the nodes that run etcd report that they have no cluster data"
            )
        })
    }

    /// Checks whether so many nodes in `formation` have had their disks replaced that their etcd cluster can never
    /// reach quorum. If so, returns the names of the nodes with replaced disks. Otherwise returns `None`.
    ///
    /// `formation` is the agreed list of nodes that bootstrap the cluster.
    pub fn replaced(&self, formation: &Formation, round: &Round) -> Option<String> {
        let disks = disks(&round.answers);
        let replaced =
            disks.iter().filter(|(ip, disk)| formation.seats.contains_key(ip) && !formation.has(**ip, disk));
        formation.is_lost(&disks).then(|| self.names(replaced.map(|(ip, _)| *ip)))
    }

    /// Determines from the nodes' responses whether they have agreed on bootstrapping a cluster. If they have not,
    /// decides whether this node can make a proposal or must wait.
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
        format!(
            "a cluster already exists on {}, but its API server is not responding yet",
            self.names(members)
        )
        .into()
    }

    /// Builds the message and remedy to report if the nodes cannot vote on bootstrapping a cluster because some nodes
    /// have not responded. `least` is the minimum number of nodes that must respond.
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
                "cannot determine whether a cluster already exists on {whom}: {}; {new} of {all} nodes have new disks, bootstrap requires {least} such nodes (a new disk holds no cluster data)",
                why.join(", ")
            ),
            format!(
                "power on {whom} and allow TCP port {WAITING_ROOM} between the nodes. The cluster bootstrap starts when {least} nodes report that their disks hold no cluster data"
            ),
        )
    }

    /// Returns why this node must wait before it proposes to bootstrap a cluster, or `None` if it may propose now.
    ///
    /// This node first waits for the `absent` nodes, which have not responded yet. It then gives the nodes with lower
    /// IP addresses time to propose first.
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
                "no response from {absent} yet; the other nodes will bootstrap the cluster after {grace} s if there is still no response"
            )
            .into()
        })
    }

    /// Runs one Paxos round to agree on which nodes bootstrap the cluster. Requests promises, and then votes, from the
    /// nodes that responded in `round`.
    ///
    /// Does not return whether the nodes agreed. The caller finds out the next time it queries the nodes.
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

const VOTING_MESSAGE: &str = "agreeing with the other nodes on which nodes create the cluster";

fn new_formation(ballot: Ballot, promised: &Answers) -> Formation {
    let seat = |answer: &Answer| Participant { name: answer.name.clone(), disk: answer.voter.disk.clone() };
    let seats: BTreeMap<Ipv4Addr, Participant> =
        promised.iter().map(|(ip, answer)| (*ip, seat(answer))).collect();
    // The token is unique, because a node with the same disk never proposes twice in one round.
    let token = format!("{}-{}", seats[&ballot.by].disk, ballot.round);
    Formation { token, seats }
}

/// Builds the step error for a node that is reachable but cannot be queried, for example because TLS fails.
///
/// That node may already belong to a cluster. Continuing without it could create a second cluster, so the step fails.
pub fn refused(error: KubeError) -> StepError {
    match error {
        KubeError::Ended { .. } => Reason::from(error).into(),
        KubeError::Clock { .. } => StepError::transient(
            error.to_string(),
            "correct the hypervisor's clock for this node or for the other node, then wait for the automatic retry. To find out which clock is wrong, run `kindling node status`",
        ),
        KubeError::Untrusted { address, reason } => StepError::transient(
            format!("the host at {address} does not belong to this cluster: {reason}"),
            "if another cluster uses this address as its VIP, choose a different VIP for this cluster. If the seeds were rendered with different secrets, boot all nodes with seeds from the same `kindling render` run",
        ),
        error => StepError::permanent(error.to_string(), "render the seeds again with `kindling render`"),
    }
}
