//! How a member of an external etcd comes in with a new disk: together with those that form the cluster, or into the one that
//! runs.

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
    /// As one of the members that form the cluster.
    New(Formation),
    /// Into the cluster of these members, which know this one already.
    Existing(BTreeMap<DnsName, Ipv4Addr>),
}

/// Finds out how this member comes in, and has the others forget what it was before: only itself, only where they have
/// a majority, and only once.
pub fn enter(cx: &mut Context<'_>) -> Result<Entry, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let role = spec.etcd().expect("only etcd machines have this step");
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
        "bring the other etcd machines back: a majority must agree to a change of members",
    )?;
    if let Entry::New(formation) = &entry
        && let Some(remark) = entrance.voters.without(formation)
    {
        (cx.working)(&remark);
    }
    Ok(entry)
}

/// The list of members that the one at this address keeps.
type List = (Ipv4Addr, Vec<Member>);

/// What a cluster that runs must change before this machine comes in.
#[derive(Debug, PartialEq)]
enum Change {
    /// Nothing: this machine is announced.
    Done,
    Announce,
    /// This machine's old member, whose data is gone.
    Remove(u64),
    /// The old member was removed, and this list still has it.
    Removing,
    /// The old member was removed, and another machine runs in its place.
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

/// Whether the list names this machine since the cluster was formed, and it never started.
fn is_awaited(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && !own.name.is_empty())
}

/// Whether this machine was announced to a cluster that runs, and has not started since.
fn is_announced(list: &[Member], own: Ipv4Addr) -> bool {
    member_at(list, own).is_some_and(|own| !own.started && own.name.is_empty())
}

/// What is known from one attempt to the next.
struct Entrance<'a> {
    spec: &'a NodeSpec,
    role: &'a EtcdRole,
    voters: Voters<'a>,
    /// etcd gives its list of members to peers, and takes changes from clients.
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
            // A member that is not done with its start. Its agent renews a certificate that has ended.
            Some(error @ (KubeError::Status { .. } | KubeError::Answer { .. } | KubeError::Ended { .. })) => {
                return Attempt::not_yet(error);
            }
            Some(error) => return Attempt::Never(refused(error)),
        }
        match self.voters.ask() {
            // Those that were faster may lack this very machine for a majority.
            Ok(round) if lists.is_empty() || self.voters.has_seat(&round) => {
                self.voters.go_on(&round).map(Entry::New)
            }
            Ok(_) => self.change_members(&lists),
            Err(error) => Attempt::Never(error),
        }
    }

    /// The lists of the other members that run, and why one gave none although it answers. The question needs no majority.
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
        // Beside a single member there is no majority until this one has started.
        if let Some((_, list)) = lists.iter().find(|(_, list)| is_announced(list, self.spec.address())) {
            return Attempt::Ready(Entry::Existing(named(list, self.spec, self.role)));
        }
        let is_healthy = |ip: Ipv4Addr| matches!(self.as_client.is_healthy(ip), Ok(true));
        let Some((ip, list)) = lists.iter().find(|(ip, _)| is_healthy(*ip)) else {
            return Attempt::not_yet("the cluster exists, and has no majority to take this machine in");
        };
        match change(list, self.spec.address(), self.removed) {
            Change::Done => Attempt::Ready(Entry::Existing(named(list, self.spec, self.role))),
            Change::Announce => match self.as_client.add(*ip, self.spec.address()) {
                Ok(()) => Attempt::not_yet("announced this machine as a new member"),
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Remove(id) => match self.as_client.forget(*ip, id) {
                Ok(()) => {
                    self.removed = Some(id);
                    Attempt::not_yet("removed this machine's old member, whose disk is gone")
                }
                Err(error) => Attempt::NotYet(not_changed(error)),
            },
            Change::Removing => Attempt::not_yet("etcd has not forgotten this machine's old member yet"),
            Change::Twin => Attempt::Never(StepError::permanent(
                format!("another machine runs as the etcd member {}", self.spec.name),
                "two machines have this seed: turn one of them off",
            )),
        }
    }
}

/// The cluster's members by their own account; one that never started has no name there.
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

/// Why etcd does not change its members, in the same words at every attempt.
fn not_changed(error: KubeError) -> Reason {
    match error {
        // etcd wants all members that run to have seen each other for five seconds.
        KubeError::Status { status: 503, .. } => {
            "etcd does not take a new member before the others are back for some seconds".into()
        }
        KubeError::Status { message, .. } => format!("etcd does not change its members: {message}").into(),
        error => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::render::peer_url;

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

    /// `id`, name, and whether it was started; the id is the last part of the address.
    fn member(id: u8, name: &str, started: bool) -> Member {
        let peer_urls = vec![peer_url(Ipv4Addr::new(10, 0, 0, id))];
        Member { id: id.into(), name: name.into(), peer_urls, started, learner: false }
    }

    #[test]
    fn a_cluster_that_runs_forgets_the_old_member_once_and_takes_the_new_one() {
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
    fn only_a_member_of_the_first_list_is_awaited() {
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
