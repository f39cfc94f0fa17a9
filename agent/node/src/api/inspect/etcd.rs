//! Queries this node's own etcd member.

use std::io::Read;

use host::Host;
use host::api::etcd::{Etcd, Member};
use host::error::StepError;
use model::node_api::views::{EtcdMember, EtcdView};
use model::role::NodeSpec;

pub fn view(host: &dyn Host, spec: &NodeSpec) -> Result<EtcdView, StepError> {
    let (etcd, own) = (Etcd::of_member(host, spec)?, spec.address());
    let members = etcd.members(own).map_err(|error| {
        StepError::transient(
            format!("etcd is not running: {error}"),
            format!("run `kindling node status {}`", spec.name),
        )
    })?;
    let member = |it: &Member| EtcdMember {
        id: format!("{:x}", it.id),
        name: it.name.clone(),
        address: it.address(),
        learner: it.learner,
        started: it.started,
    };
    let status = etcd.describe(own).ok();
    Ok(EtcdView {
        members: members.iter().map(member).collect(),
        has_quorum: status.is_some() && etcd.answers(own).is_ok(),
        status,
    })
}

pub fn snapshot(host: &dyn Host, spec: &NodeSpec) -> Result<Box<dyn Read + Send>, StepError> {
    let stream = Etcd::of_member(host, spec)?.snapshot(spec.address()).map_err(|error| {
        StepError::transient(
            format!("etcd is not running, or has no quorum: {error}"),
            "fetch a stored snapshot with --from NODE:latest",
        )
    })?;
    Ok(Box::new(stream))
}
