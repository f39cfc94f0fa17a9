//! Decides how an external etcd node with a fresh disk starts: it bootstraps a new cluster with its peers, or joins the
//! running cluster.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::health::{REQUEST_TIMEOUT, identity};
use crate::bootstrap::quorum::{Voters, refused};
use crate::bootstrap::reconcile::Context;
use host::Host;
use host::api::etcd::{Etcd, Member, member_at};
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, wait};
use model::formation::Formation;
use model::paths::ETCD_PKI;
use model::role::types::DnsName;
use model::role::{EtcdRole, NodeSpec};

pub enum Entry {
    /// Start as an initial member of a new etcd cluster. The value holds the member list and the initial cluster token
    /// that the etcd nodes agreed on.
    New(Formation),
    /// Join a running etcd cluster, which has already added this node as a member. The value holds the name and address
    /// of each member.
    Existing(BTreeMap<DnsName, Ipv4Addr>),
}

/// Decides whether this node's etcd member bootstraps a new cluster or joins a running cluster. If the member joins,
/// this function also adds it to the running cluster as a learner; see [`promote`].
///
/// After a disk replacement, the cluster may still list this node's previous member. That member is removed first. The
/// removal needs quorum, happens at most once, and never affects another node's member.
pub fn enter(cx: &mut Context<'_>) -> Result<Entry, StepError> {
    let mut joiner = Joiner::new(cx.host, cx.spec)?;
    let entry = wait(
        cx.host,
        joiner.voters.retry_policy(),
        cx.waiting,
        || joiner.attempt(),
        "bring the other etcd hosts back online: etcd needs quorum to add or remove a member",
    )?;
    if let Entry::New(formation) = &entry
        && let Some(remark) = joiner.voters.absent_nodes_message(formation)
    {
        (cx.working)(&remark);
    }
    Ok(entry)
}

/// Waits until this node's running learner has caught up with the leader, and promotes it to a voting member. Does
/// nothing if the member already votes.
pub fn promote(cx: &mut Context<'_>) -> Result<(), StepError> {
    let joiner = Joiner::new(cx.host, cx.spec)?;
    let remedy = "check that the other etcd hosts are online, and that they can reach this host on port 2380";
    wait(cx.host, joiner.voters.retry_policy(), cx.waiting, || joiner.promote().into(), remedy)
}

/// An etcd member's address, and the member list that this member reports.
type List = (Ipv4Addr, Vec<Member>);

/// The next membership change that a running cluster needs before this node can join.
#[derive(Debug, PartialEq)]
enum Change {
    /// No change is needed: this node is already listed as an unstarted member.
    Done,
    Add,
    /// Remove the etcd member that this node ran before it lost its data. The value is that member's ID.
    Remove(u64),
    /// This node's previous etcd member (from before the node lost its data) was removed, but the member list does not
    /// show the removal yet.
    Removing,
    /// Another host is using this node's address: after this node removed its previous etcd member, a different member
    /// started at the same address.
    DuplicateHost,
}

fn change(list: &[Member], own: Ipv4Addr, removed: Option<u64>) -> Change {
    match (member_at(list, own), removed) {
        (None, _) => Change::Add,
        (Some(member), _) if !member.started => Change::Done,
        (Some(member), None) => Change::Remove(member.id),
        (Some(member), Some(removed)) if removed == member.id => Change::Removing,
        (Some(_), Some(_)) => Change::DuplicateHost,
    }
}

/// Whether `list` shows that this node is an initial member of the etcd cluster and has never started etcd.
fn is_awaited(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && !own.name.is_empty())
}

/// Whether this node was added to a running etcd cluster as a new member, and that member has not started yet.
fn is_added(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && own.name.is_empty())
}

/// The state that this node keeps between its attempts to bootstrap or join the etcd cluster.
struct Joiner<'a> {
    spec: &'a NodeSpec,
    role: &'a EtcdRole,
    voters: Voters<'a>,
    /// The etcd client for reading member lists, which authenticates with the peer certificate. Membership changes use
    /// `as_client` instead, because etcd accepts those requests only from clients, not from peers.
    as_peer: Etcd<'a>,
    as_client: Etcd<'a>,
    removed: Option<u64>,
}

impl<'a> Joiner<'a> {
    fn new(host: &'a dyn Host, spec: &'a NodeSpec) -> Result<Self, StepError> {
        let role = spec.etcd().expect("this step should run only on an external etcd node");
        let identity = |name: &str| identity(host, &format!("{ETCD_PKI}/{name}"));
        let (peer, client) = (identity("peer")?, identity("client")?);
        let voters = Voters::new(host, spec, role.members.values().copied(), &role.ca, client.clone());
        let as_peer = Etcd::with(host, &role.ca, peer, REQUEST_TIMEOUT);
        let as_client = Etcd::with(host, &role.ca, client, REQUEST_TIMEOUT);
        Ok(Self { spec, role, voters, as_peer, as_client, removed: None })
    }

    fn promote(&self) -> Result<(), Reason> {
        // Only a voting member with quorum serves a linearizable read.
        let is_voter = |ip: &&Ipv4Addr| self.as_client.answers(**ip).is_ok();
        let voter = *self
            .role
            .members
            .values()
            .find(is_voter)
            .ok_or("cannot promote this host's etcd learner: no quorum")?;
        let list = self.as_peer.members(voter)?;
        let own = member_at(&list, self.spec.address()).ok_or("etcd does not list this host as a member")?;
        if own.learner { self.as_client.promote(voter, own.id).map_err(not_changed) } else { Ok(()) }
    }

    fn attempt(&mut self) -> Attempt<Entry> {
        let (lists, fault) = self.lists();
        if !lists.iter().all(|(_, list)| is_awaited(list, self.spec.address())) {
            return self.change_members(&lists);
        }
        match fault {
            None => {}
            // Retry: the member is still starting, or its certificate has expired and its agent will renew it.
            Some(error @ (KubeError::Status { .. } | KubeError::Answer { .. } | KubeError::Ended { .. })) => {
                return Attempt::not_yet(error);
            }
            Some(error) => return Attempt::Never(refused(error)),
        }
        match self.voters.query() {
            // The members that started earlier may need this node for quorum, so it must not wait for them.
            Ok(round) if lists.is_empty() || self.voters.is_participant(&round) => {
                self.voters.advance(&round).map(Entry::New)
            }
            Ok(_) => self.change_members(&lists),
            Err(error) => Attempt::Never(error),
        }
    }

    /// Queries the other etcd nodes for their member lists. These queries work even if etcd has no quorum.
    ///
    /// Returns the lists received and the last error, if any. An unreachable node does not count as an error.
    fn lists(&self) -> (Vec<List>, Option<KubeError>) {
        let (mut lists, mut fault) = (Vec::new(), None);
        for ip in self.role.members.values().filter(|ip| **ip != self.spec.address()) {
            match self.as_peer.members(*ip) {
                Ok(list) => lists.push((*ip, list)),
                Err(KubeError::Unreachable { .. }) => {}
                Err(error) => fault = Some(error),
            }
        }
        (lists, fault)
    }

    fn change_members(&mut self, lists: &[List]) -> Attempt<Entry> {
        // Check this before health: if this node was added as a voter, the cluster may lack quorum until it starts.
        if let Some((_, list)) = lists.iter().find(|(_, list)| is_added(list, self.spec.address())) {
            return Attempt::Ready(Entry::Existing(named(list, self.spec, self.role)));
        }
        let is_healthy = |ip: Ipv4Addr| matches!(self.as_client.is_healthy(ip), Ok(true));
        let Some((ip, list)) = lists.iter().find(|(ip, _)| is_healthy(*ip)) else {
            return Attempt::not_yet("cannot add this host to the existing etcd cluster: no quorum");
        };
        match change(list, self.spec.address(), self.removed) {
            Change::Done => Attempt::Ready(Entry::Existing(named(list, self.spec, self.role))),
            Change::Add => match self.as_client.add_learner(*ip, self.spec.address()) {
                Ok(()) => {
                    Attempt::not_yet("this host was just added to etcd, but is not in the member list yet")
                }
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Remove(id) => match self.as_client.forget(*ip, id) {
                Ok(()) => {
                    self.removed = Some(id);
                    Attempt::not_yet(
                        "this host's previous etcd member lost its data and was removed; waiting to add the host as a new member",
                    )
                }
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Removing => {
                Attempt::not_yet("etcd still lists this host's previous member, which was just removed")
            }
            Change::DuplicateHost => Attempt::Never(StepError::permanent(
                format!("another host is already running as etcd member {}", self.spec.name),
                "power off one of the two hosts: both were booted with the same seed",
            )),
        }
    }
}

/// Returns the names and addresses of this node and of the etcd members in `list`. Members that this node's role file
/// does not list are left out.
///
/// The names come from the role file, because a member that has not started has no name in `list`.
fn named(list: &[Member], spec: &NodeSpec, role: &EtcdRole) -> BTreeMap<DnsName, Ipv4Addr> {
    let mut members: BTreeMap<DnsName, Ipv4Addr> = role
        .members
        .iter()
        .filter(|(_, ip)| member_at(list, **ip).is_some())
        .map(|(name, ip)| (name.clone(), *ip))
        .collect();
    members.insert(spec.name.clone(), spec.address());
    members
}

/// Converts etcd's rejection of a membership change into a message for the operator. The text must not vary between
/// retries, because the console prints a wait message again whenever its text changes.
fn not_changed(error: KubeError) -> Reason {
    match error {
        // etcd requires all running members to have been connected for five seconds.
        KubeError::Status { status: 503, .. } => {
            "etcd rejects new members until the other members have been connected for a few seconds".into()
        }
        KubeError::Status { message, .. } => format!("etcd rejected the membership change: {message}").into(),
        error => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::render::peer_url;

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

    /// Builds a member whose address ends in `id`.
    fn member(id: u8, name: &str, started: bool) -> Member {
        let peer_urls = vec![peer_url(Ipv4Addr::new(10, 0, 0, id))];
        Member { id: id.into(), name: name.into(), peer_urls, started, learner: false }
    }

    #[test]
    fn running_cluster_removes_the_previous_member_once_and_adds_the_new_one() {
        let other = || member(2, "etcd2", true);
        for (list, removed, expected) in [
            (vec![other()], None, Change::Add),
            (vec![other()], Some(7), Change::Add),
            (vec![other(), member(1, "", false)], None, Change::Done),
            (vec![other(), member(1, "", false)], Some(7), Change::Done),
            (vec![other(), member(1, "etcd1", true)], None, Change::Remove(1)),
            (vec![other(), member(1, "etcd1", true)], Some(1), Change::Removing),
            (vec![other(), member(1, "etcd1", true)], Some(7), Change::DuplicateHost),
        ] {
            assert_eq!(change(&list, OWN, removed), expected, "{list:?} {removed:?}");
        }
    }

    #[test]
    fn only_an_unstarted_initial_member_is_awaited() {
        for (own, expected) in [
            (member(1, "etcd1", false), true),
            (member(1, "", false), false),
            (member(1, "etcd1", true), false),
        ] {
            assert_eq!(is_awaited(&[member(2, "etcd2", true), own.clone()], OWN), expected);
            assert_eq!(is_added(std::slice::from_ref(&own), OWN), own.name.is_empty());
        }
        assert!(!is_awaited(&[member(2, "etcd2", true)], OWN));
    }
}
