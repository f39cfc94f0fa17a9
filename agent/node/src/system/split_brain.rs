//! Prevents an etcd member from starting if its cluster no longer includes it.
//!
//! This happens if the node was powered off while the cluster was restored from a snapshot, or while its
//! member was removed. The node's disk still has the old cluster's data. Two such nodes have quorum in a
//! cluster of three, and would run the old cluster with the same names and the same CA.
//!
//! The kubelet and etcd units therefore run this check before each start, and the agent reports the remedy.

use super::control_planes;
use host::api::etcd::{Etcd, member_at};
use host::error::StepError;
use host::{Host, exists};
use model::paths::ETCD_MEMBER;
use model::role::{NodeSpec, Role};

/// Fails if this node has etcd data, but a reachable peer does not list this node as an etcd member.
/// Unreachable peers are ignored, because the whole cluster may have been powered off.
pub fn check(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let (ca, others) = match &spec.role {
        Role::ControlPlane(role) if role.etcd.is_none() => {
            (role.pki.etcd_authority(), control_planes::known(host, spec))
        }
        Role::Etcd(role) => (role.authority(), role.members.values().copied().collect()),
        _ => return Ok(()),
    };
    if !exists(host, ETCD_MEMBER)? {
        return Ok(());
    }
    let etcd = Etcd::new(host, &ca)?;
    let others = others.iter().filter(|ip| **ip != spec.address());
    let lists = others.filter_map(|other| Some((other, etcd.members(*other).ok()?)));
    match lists.into_iter().find(|(_, members)| member_at(members, spec.address()).is_none()) {
        Some((peer, _)) => Err(StepError::permanent(
            format!("this node has stale etcd data: etcd on {peer} does not list this node as a member"),
            "boot this node with a new disk and its seed, so that it rejoins; the current disk holds an outdated state of the cluster",
        )),
        None => Ok(()),
    }
}
