//! Decides how an external etcd node with a fresh disk starts: it bootstraps a new cluster with its peers, or joins the
//! running cluster.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::health::{ASK, identity};
use crate::bootstrap::quorum::{Voters, refused};
use crate::bootstrap::reconcile::Context;
use host::api::etcd::{Etcd, Member, member_at};
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, wait};
use model::formation::Formation;
use model::paths::ETCD_PKI;
use model::role::types::DnsName;
use model::role::{EtcdRole, NodeSpec};

pub enum Entry {
    /// Start as an initial member of a new cluster.
    New(Formation),
    /// Join the running cluster that has these members. This node has already been added to its member list.
    Existing(BTreeMap<DnsName, Ipv4Addr>),
}

/// Determines how this member starts, and adds it to the cluster if one is running.
///
/// If the cluster still lists this node's previous member, that member is removed first. The removal needs quorum,
/// happens at most once, and never affects another node's member.
pub fn enter(cx: &mut Context<'_>) -> Result<Entry, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let role = spec.etcd().expect("only etcd hosts have this step");
    let identity = |name: &str| identity(host, &format!("{ETCD_PKI}/{name}"));
    let (peer, client) = (identity("peer")?, identity("client")?);
    let voters = Voters::new(host, spec, role.members.values().copied(), &role.ca, client.clone());
    let (as_peer, as_client) =
        (Etcd::with(host, &role.ca, peer, ASK), Etcd::with(host, &role.ca, client, ASK));
    let retry_policy = voters.retry_policy();
    let mut entrance = Entrance { spec, role, voters, as_peer, as_client, removed: None };
    let entry = wait(
        host,
        retry_policy,
        cx.waiting,
        || entrance.attempt(),
        "bring the other etcd hosts back online; a membership change requires quorum",
    )?;
    if let Entry::New(formation) = &entry
        && let Some(remark) = entrance.voters.without(formation)
    {
        (cx.working)(&remark);
    }
    Ok(entry)
}

/// A member's address, and the member list that it reports.
type List = (Ipv4Addr, Vec<Member>);

/// The next membership change that a running cluster needs before this node can join.
#[derive(Debug, PartialEq)]
enum Change {
    /// No change is needed: this node is already listed as an unstarted member.
    Done,
    Announce,
    /// Remove this node's previous member, whose data is lost.
    Remove(u64),
    /// The previous member was removed, but this list still contains it.
    Removing,
    /// The previous member was removed, and another machine has started a member with this node's address.
    Twin,
}

fn change(list: &[Member], own: Ipv4Addr, removed: Option<u64>) -> Change {
    match (member_at(list, own), removed) {
        (None, _) => Change::Announce,
        (Some(member), _) if !member.started => Change::Done,
        (Some(member), None) => Change::Remove(member.id),
        (Some(member), Some(removed)) if removed == member.id => Change::Removing,
        (Some(_), Some(_)) => Change::Twin,
    }
}

/// Whether this node is listed as an initial member of the cluster that has never started.
fn is_awaited(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && !own.name.is_empty())
}

/// Whether this node was added to a running cluster and has not started yet.
fn is_announced(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && own.name.is_empty())
}

/// The state that is kept between attempts to enter the cluster.
struct Entrance<'a> {
    spec: &'a NodeSpec,
    role: &'a EtcdRole,
    voters: Voters<'a>,
    /// etcd serves the member list to peers, but accepts membership changes only from clients.
    as_peer: Etcd<'a>,
    as_client: Etcd<'a>,
    removed: Option<u64>,
}

impl Entrance<'_> {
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
        match self.voters.ask() {
            // The members that started earlier may need this node for quorum, so it must not wait for them.
            Ok(round) if lists.is_empty() || self.voters.has_seat(&round) => {
                self.voters.go_on(&round).map(Entry::New)
            }
            Ok(_) => self.change_members(&lists),
            Err(error) => Attempt::Never(error),
        }
    }

    /// Returns the member list from each running peer, and the last error from a peer that was reachable but returned
    /// no list. This query does not need quorum.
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
        // Check this before health: a single-member cluster that has added this node has no quorum until it starts.
        if let Some((_, list)) = lists.iter().find(|(_, list)| is_announced(list, self.spec.address())) {
            return Attempt::Ready(Entry::Existing(named(list, self.spec, self.role)));
        }
        let is_healthy = |ip: Ipv4Addr| matches!(self.as_client.is_healthy(ip), Ok(true));
        let Some((ip, list)) = lists.iter().find(|(ip, _)| is_healthy(*ip)) else {
            return Attempt::not_yet("cannot add this host to the existing etcd cluster: no quorum");
        };
        match change(list, self.spec.address(), self.removed) {
            Change::Done => Attempt::Ready(Entry::Existing(named(list, self.spec, self.role))),
            Change::Announce => match self.as_client.add(*ip, self.spec.address()) {
                Ok(()) => Attempt::not_yet("added this host as a new etcd member"),
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Remove(id) => match self.as_client.forget(*ip, id) {
                Ok(()) => {
                    self.removed = Some(id);
                    Attempt::not_yet("removed this host's previous etcd member, whose data is lost")
                }
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Removing => Attempt::not_yet("etcd still lists this host's previous member"),
            Change::Twin => Attempt::Never(StepError::permanent(
                format!("another host is already running as etcd member {}", self.spec.name),
                "power off one of the two hosts that use this seed",
            )),
        }
    }
}

/// Returns this node and the role file's members that appear in `list`. The names come from the role file, because an
/// unstarted member has no name in `list`.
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

/// Explains why etcd rejected a membership change. The text is the same on every attempt, so it is reported once.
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
            (vec![other()], None, Change::Announce),
            (vec![other()], Some(7), Change::Announce),
            (vec![other(), member(1, "", false)], None, Change::Done),
            (vec![other(), member(1, "", false)], Some(7), Change::Done),
            (vec![other(), member(1, "etcd1", true)], None, Change::Remove(1)),
            (vec![other(), member(1, "etcd1", true)], Some(1), Change::Removing),
            (vec![other(), member(1, "etcd1", true)], Some(7), Change::Twin),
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
            assert_eq!(is_announced(std::slice::from_ref(&own), OWN), own.name.is_empty());
        }
        assert!(!is_awaited(&[member(2, "etcd2", true)], OWN));
    }
}
