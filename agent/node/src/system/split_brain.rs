//! A machine with a member of etcd that was off while its cluster went on without it: after a restore from a snapshot, or when others had
//! taken it out.
//!
//! Its disk still has the old cluster's data. Two such machines are a majority of three, and would go on with the old cluster under the
//! same names and the same CA. So the units of the kubelet and of etcd ask before each start, and the agent says what to do.

use host::api::etcd::{Etcd, member_at};
use host::error::StepError;
use host::{Host, exists};
use model::paths::ETCD_MEMBER;
use model::role::{NodeSpec, Role};

/// An error if the etcd of another control plane runs and does not know this machine's member, whose data is here. Those that
/// do not answer say nothing: all may have been off.
pub fn check(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let (ca, others) = match &spec.role {
        Role::ControlPlane(role) if role.etcd.is_none() => (role.pki.etcd_authority(), role.peers.clone()),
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
            format!(
                "the cluster went on without this machine: etcd on {peer} does not know the member whose data is here"
            ),
            "boot it with a new disk and its seed: it joins again. What is on this disk is the cluster as it was before",
        )),
        None => Ok(()),
    }
}
