//! Prevents an etcd member from starting if it is no longer part of the cluster.
//!
//! A node can be powered off while the cluster is restored from a snapshot, or while its etcd member is removed. The
//! node's disk then still has the old cluster's data. In a cluster of three, two such nodes have quorum. They would
//! run the old cluster alongside the current cluster, with the same names and the same CA.
//!
//! The kubelet and etcd units therefore run this check before each start. If the check fails, the agent reports the
//! remedy.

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
            "replace this node's disk, which holds outdated cluster state, with a new disk; then boot the node with its seed to rejoin the cluster",
        )),
        None => Ok(()),
    }
}
