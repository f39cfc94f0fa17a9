//! Replaces this node's etcd member by a new member of a running cluster, after a restore or after data corruption.
//!
//! The node keeps its certificates, its kubelet and its other manifests, so it needs no seed and no bootstrap token. It
//! stays fenced until its manifest points to the running cluster. After that, the agent finishes an interrupted rejoin.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::fence::{self, Fence};
use super::post_restore::record_restore_handled;
use super::topology::EtcdTopology;
use super::{encryption, pod_network};
use crate::system::api::{api_error, retry_api};
use crate::system::ledger::{identity, peers};
use crate::system::snapshots::replaced;
use crate::system::{control_planes, files, manifest, quorum};
use host::api::admin_client::AdminClient;
use host::api::bootstrap_token;
use host::api::etcd::{Etcd, Member, member_at};
use host::api::write::Writer;
use host::error::StepError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, date, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_MANIFEST, ETCD_MEMBER, FENCED, REJOINING};
use model::role::NodeSpec;

const REMEDY: &str =
    "run `kindling etcd status` to check the other members, then run `kindling node rejoin NODE`";

fn retry<T>(
    host: &dyn Host,
    spec: &NodeSpec,
    waiting: &mut dyn FnMut(&str),
    attempt: impl Fn() -> Result<T, Reason>,
) -> Result<T, StepError> {
    let policy =
        RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(spec.deadlines.kubeadm) };
    wait(host, policy, waiting, || Attempt::from(attempt()), REMEDY)
}

/// Checks that the cluster of the member at `peer` does not depend on this node's member.
pub fn check(host: &dyn Host, spec: &NodeSpec, peer: Ipv4Addr) -> Result<(), StepError> {
    EtcdTopology::of(spec)?;
    if spec.control_plane().is_some() {
        // A damaged ledger must not keep a member from rejoining.
        let stored = peers::sync(host, spec).inspect_err(|error| log::warn!("{error}")).unwrap_or_default();
        identity::check_rejoin(host, &stored.ledger.identity)?;
    }
    let etcd = Etcd::of_member(host, spec)?;
    let members =
        retry(host, spec, &mut |_| {}, || Ok(etcd.answers(peer).and_then(|()| etcd.members(peer))?))?;
    if member_at(&members, spec.address()).is_none() {
        return Ok(());
    }
    quorum::check_can_stop(host, spec).map_err(|error| StepError {
        remedy: "bring the other etcd members back online first".into(),
        ..error
    })
}

/// The caller must hold the node lock, and must restart the agent afterwards.
pub fn run(
    host: &dyn Host,
    spec: &NodeSpec,
    peer: Ipv4Addr,
    waiting: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let etcd = Etcd::of_member(host, spec)?;
    fence::set_for(host, spec, Fence::Rejoin)?;
    // With this node's member stopped, a response proves that the data is safe on the other members.
    let cluster_id =
        retry(host, spec, waiting, || Ok(etcd.answers(peer).and_then(|()| etcd.cluster_id(peer))?))?;
    if exists(host, REJOINING)? {
        // The original data is already set aside. A learner has only a copy of the other members' data.
        files::remove(host, ETCD_MEMBER)?;
    } else if exists(host, ETCD_MEMBER)? {
        let reason = fence::read(host)?;
        // After this node's own restore was abandoned, an undo must still return to its original data.
        if reason != Some(Fence::Superseded) {
            replaced::clear_undo_target(host)?;
        }
        replaced::set_aside(host, reason != Some(Fence::Rejoin))?;
    }
    replaced::complete_all(host, spec, waiting);
    let Some(role) = spec.control_plane() else {
        // The agent of an external etcd node adds a new member whenever the data is missing.
        return files::remove(host, FENCED);
    };
    if !fence::has_joined(host)? {
        // This node has a new disk, and the restored cluster may lack the token in its seed.
        let expiry = date(host) + time::Duration::HOUR;
        let token = bootstrap_token::secret(
            &role.kubernetes.token,
            expiry,
            "Created by a control plane node to join a restored cluster.",
        );
        let client = AdminClient::new(host, spec, role)?;
        retry_api(host, || client.create_if_absent(&token).map_err(api_error))?;
        return files::remove(host, FENCED);
    }
    files::write(host, &FileSpec::public(REJOINING, peer.to_string()))?;
    waiting("adding this node to etcd as a learner");
    let members = retry(host, spec, waiting, || add_learner(&etcd, peer, spec.address()))?;
    let manifest = read_text(host, ETCD_MANIFEST)?.unwrap_or_default();
    let manifest =
        manifest::of_existing_cluster(&manifest, &spec.name, spec.address(), &members).map_err(|error| {
            StepError::permanent(
                format!("{ETCD_MANIFEST} {error}"),
                "boot the node with a new disk and a seed from `kindling render --node NODE`",
            )
        })?;
    files::write(host, &FileSpec::secret(ETCD_MANIFEST, manifest))?;
    encryption::adopt_cluster_keys(host, spec, role)?;
    // The kubelet is about to start, so it needs no further restart for the restore.
    pod_network::schedule_check(host)?;
    record_restore_handled(host, &cluster_id)?;
    fence::lift(host, spec)?;
    finish(host, spec, waiting)
}

/// Makes one step towards a member list in which `own` is a learner that has never started, and returns that list.
fn add_learner(etcd: &Etcd<'_>, peer: Ipv4Addr, own: Ipv4Addr) -> Result<Vec<Member>, Reason> {
    match member_at(&etcd.members(peer)?, own) {
        Some(member) if member.learner && !member.started => {}
        Some(member) => etcd.forget(peer, member.id).and_then(|()| etcd.add_learner(peer, own))?,
        None => etcd.add_learner(peer, own)?,
    }
    let members = etcd.members(peer)?;
    if member_at(&members, own).is_some_and(|it| it.learner) {
        Ok(members)
    } else {
        Err("etcd does not list the new learner yet".into())
    }
}

/// Promotes the learner of a rejoin. Does nothing if no rejoin is in progress.
pub fn finish(host: &dyn Host, spec: &NodeSpec, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
    let Some(peer) = read_text(host, REJOINING)? else { return Ok(()) };
    let etcd = Etcd::of_member(host, spec)?;
    let peers: Vec<Ipv4Addr> = peer.parse().into_iter().chain(control_planes::known(host, spec)).collect();
    retry(host, spec, waiting, || {
        let (peer, members) = peers
            .iter()
            .find_map(|it| Some((*it, etcd.members(*it).ok()?)))
            .ok_or("no other etcd member responds")?;
        match member_at(&members, spec.address()).ok_or("etcd does not list this node as a member")? {
            own if !own.started => Err("the etcd learner has not started yet".into()),
            own if own.learner => Ok(etcd.promote(peer, own.id)?),
            _ => Ok(()),
        }
    })?;
    files::remove(host, REJOINING)
}

pub fn wait_until_voting(
    host: &dyn Host,
    spec: &NodeSpec,
    waiting: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let etcd = Etcd::of_member(host, spec)?;
    // A learner serves no linearizable read.
    retry(host, spec, waiting, || {
        etcd.answers(spec.address()).map_err(|_| "this node's etcd member does not vote yet".into())
    })
}
