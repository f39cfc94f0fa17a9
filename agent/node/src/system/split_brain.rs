//! Prevents an etcd member from starting if it is no longer part of the cluster.
//!
//! While a node is powered off, the cluster may be restored from a snapshot, or the node's etcd member may be removed.
//! In both cases, the node's disk is left with stale etcd data. If two nodes of a three-node cluster start with stale
//! data, they form an etcd quorum. They would run the old cluster alongside the current cluster, with the same names
//! and the same CA (split brain).
//!
//! The kubelet and etcd systemd units therefore run [`check`] before each start. If the check fails, the agent tells
//! the operator how to recover the node.

use super::control_planes;
use host::api::etcd::{Etcd, member_at};
use host::error::StepError;
use host::{Host, exists};
use model::paths::ETCD_MEMBER;
use model::role::{NodeSpec, Role};

/// Fails if this node has etcd data, but is missing from the member list of another node's etcd. Nodes whose etcd is
/// unreachable are ignored, so that the cluster can start after all of its nodes were powered off.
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
            format!(
                "to rejoin the cluster, run `kindling node rejoin {}`. Alternatively, replace this node's disk with a fresh copy of the image, and boot the node with a seed from `kindling render --node NODE`",
                spec.name
            ),
        )),
        None => Ok(()),
    }
}
