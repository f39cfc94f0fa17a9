//! Keeps a clone of a running node from starting that node's etcd member a second time.
//!
//! The clone finds its own address in use. Some networks answer ARP probes on behalf of their hosts, and would lock out
//! every node. An answer therefore counts only if the node has never had one while its member was running.

use std::time::Duration;

use super::files;
use host::error::StepError;
use host::{Host, readable_text};
use model::file_spec::FileSpec;
use model::paths::ADDRESS_PROBE;
use model::ports::ETCD_PEER;
use model::role::NodeSpec;

const SILENT: &str = "silent";
/// The share of the periodic checks that repeat the probe, because a switch may log each one: about one in an hour.
const REPEATED_SHARE: f64 = 1.0 / 60.0;

fn runs_member(host: &dyn Host, spec: &NodeSpec) -> bool {
    host.accepts((spec.address(), ETCD_PEER).into(), Duration::from_secs(1))
}

/// Records whether the network is silent while this node's member runs.
pub fn calibrate(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let is_due =
        readable_text(host, ADDRESS_PROBE).is_none_or(|it| it == SILENT && host.random() < REPEATED_SHARE);
    if !spec.has_etcd() || !is_due || !runs_member(host, spec) {
        return Ok(());
    }
    let is_answered = host.is_held_elsewhere(spec.address()).map_err(|error| {
        StepError::transient(format!("cannot send an ARP probe: {error}"), "wait for the automatic retry")
    })?;
    files::write(host, &FileSpec::public(ADDRESS_PROBE, if is_answered { "answered" } else { SILENT }))
        .map(drop)
}

/// Fails if another host has this node's address, unless this node's member is already running.
pub fn check(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let is_reliable = readable_text(host, ADDRESS_PROBE).is_some_and(|it| it == SILENT);
    if !is_reliable || runs_member(host, spec) || !host.is_held_elsewhere(spec.address()).unwrap_or(false) {
        return Ok(());
    }
    Err(StepError::transient(
        format!("another host has this node's address {}, so etcd does not start", spec.address()),
        "if this VM is a clone of a running node, power it off. Otherwise, power off the other host; this node then continues",
    ))
}
