//! Checks that etcd keeps its quorum if this node's member stops.

use host::Host;
use host::api::etcd::{Etcd, Member};
use host::error::StepError;
use host::kube::KubeError;
use model::role::NodeSpec;

/// Succeeds if the other healthy members have quorum, or if etcd has no quorum to lose.
pub fn check_can_stop(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let (etcd, own) = (Etcd::of_member(host, spec)?, spec.address());
    let members = match etcd.members(own) {
        Ok(members) => Some(members),
        // This node's member may be only slow, or still connected to its peers.
        Err(KubeError::Unreachable { .. } | KubeError::Ended { .. }) => {
            super::control_planes::etcd_peers(host, spec)?
                .into_iter()
                .find_map(|peer| etcd.members(peer).ok())
        }
        Err(error) => {
            return Err(StepError::transient(
                format!("cannot check etcd's quorum: {error}"),
                "check the other members with `kindling etcd status`, then add --force",
            ));
        }
    };
    let voters: Vec<&Member> = members.iter().flatten().filter(|member| !member.learner).collect();
    let others = voters.iter().filter(|member| !member.is_at(own));
    let (healthy, down): (Vec<&Member>, Vec<&Member>) =
        others.partition(|member| member.address().is_some_and(|at| etcd.answers(at).is_ok()));
    let has_quorum = !healthy.is_empty() || etcd.answers(own).is_ok();
    if !has_quorum || healthy.len() > voters.len() / 2 {
        return Ok(());
    }
    let why = match down.iter().map(|member| member.label()).collect::<Vec<_>>() {
        down if down.is_empty() => format!("the cluster has only {} voting member(s)", voters.len()),
        down => format!("these members are not responding: {}", down.join(", ")),
    };
    Err(StepError::permanent(
        format!("etcd would lose quorum without {}, because {why}", spec.name),
        "bring any missing member back online first. To accept an outage of the Kubernetes API, add --force",
    ))
}
