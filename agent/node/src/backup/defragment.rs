//! Defragments etcd when that frees enough space, and recovers from a NOSPACE alarm.
//!
//! Only the etcd leader's node does this work, for all members in sequence. At most one member is therefore blocked at a
//! time. A Lease could not ensure that, because etcd accepts no writes during the alarm.

use std::net::Ipv4Addr;
use std::time::Duration;

use host::Host;
use host::api::etcd::{Etcd, Member, Storage};
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::role::{NodeSpec, Role};

/// A member is defragmented if that frees at least this many bytes, and at least half of its database.
const MIN_FREED_BYTES: u64 = 64 << 20;
/// How long a member may take to respond again after its defragmentation, or to finish a compaction.
const SETTLE_TIMEOUT_SECS: u64 = 300;
const REMEDY: &str = "run `kindling status` to check etcd. The node tries again every hour";

/// Defragments the members that need it, if this node runs the etcd leader. `report` receives progress messages.
///
/// During an upgrade, which restarts members, only a NOSPACE alarm causes a defragmentation.
pub fn run(
    host: &dyn Host,
    spec: &NodeSpec,
    is_upgrading: &dyn Fn() -> bool,
    report: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let etcd = match &spec.role {
        Role::ControlPlane(role) if role.etcd.is_none() => Etcd::of_control_plane(host, role)?,
        Role::Etcd(role) => Etcd::new(host, &role.authority())?,
        _ => return Ok(()),
    };
    let own = spec.address();
    if !etcd.leads(own).map_err(failed)? || clear_nospace(host, &etcd, own, report)? {
        return Ok(());
    }
    let is_fragmented =
        |it: Storage| it.bytes.saturating_sub(it.bytes_in_use) >= MIN_FREED_BYTES.max(it.bytes / 2);
    let members = members(&etcd, own)?;
    for &address in &members {
        // If leadership has moved, another node may have started the same work.
        if is_fragmented(etcd.storage(address).map_err(failed)?)
            && etcd.leads(own).map_err(failed)?
            && !is_upgrading()
        {
            defragment(host, &etcd, address, &members, report)?;
        }
    }
    Ok(())
}

/// If etcd has a NOSPACE alarm, frees as much space as possible and clears the alarm. Returns whether there was an alarm.
///
/// If the data itself exceeds the quota, etcd raises the alarm again at the next write.
pub fn clear_nospace(
    host: &dyn Host,
    etcd: &Etcd<'_>,
    own: Ipv4Addr,
    report: &mut dyn FnMut(&str),
) -> Result<bool, StepError> {
    let alarms = etcd.nospace_alarms(own).map_err(failed)?;
    if alarms.is_empty() {
        return Ok(false);
    }
    report("etcd has a NOSPACE alarm: compacting and defragmenting its database");
    // The API server normally compacts etcd, but it needs a write for that.
    etcd.compact(own).map_err(failed)?;
    let members = members(etcd, own)?;
    for &address in &members {
        wait_for_compaction(host, etcd, address, report)?;
        defragment(host, etcd, address, &members, report)?;
    }
    alarms.iter().try_for_each(|member| etcd.clear_alarm(own, member, "NOSPACE")).map_err(failed)?;
    Ok(true)
}

/// Returns the members' addresses, with `own` last: blocking the leader delays all writes.
pub fn members(etcd: &Etcd<'_>, own: Ipv4Addr) -> Result<Vec<Ipv4Addr>, StepError> {
    let mut members: Vec<Ipv4Addr> =
        etcd.members(own).map_err(failed)?.iter().filter_map(Member::address).collect();
    members.sort_by_key(|address| *address == own);
    Ok(members)
}

/// Waits until the member's used space stops shrinking. Each member compacts its database in the background.
fn wait_for_compaction(
    host: &dyn Host,
    etcd: &Etcd<'_>,
    address: Ipv4Addr,
    report: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let attempt = || -> Result<bool, KubeError> {
        let before = etcd.storage(address)?.bytes_in_use;
        host.sleep(Duration::from_secs(1));
        Ok(etcd.storage(address)?.bytes_in_use >= before)
    };
    let attempt = || match attempt() {
        Ok(true) => Attempt::Ready(()),
        Ok(false) => Attempt::not_yet(format!("the etcd member at {address} is compacting its database")),
        Err(error) => Attempt::not_yet(error),
    };
    wait(host, RetryPolicy::seconds(SETTLE_TIMEOUT_SECS), report, attempt, REMEDY)
}

/// Waits until all `members` respond, then defragments the member at `address`.
pub fn defragment(
    host: &dyn Host,
    etcd: &Etcd<'_>,
    address: Ipv4Addr,
    members: &[Ipv4Addr],
    report: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let all_respond = || Attempt::from(members.iter().try_for_each(|member| etcd.answers(*member)));
    wait(host, RetryPolicy::seconds(SETTLE_TIMEOUT_SECS), report, all_respond, REMEDY)?;
    report(&format!("defragmenting the etcd member at {address}"));
    etcd.defragment(address).map_err(failed)
}

fn failed(error: KubeError) -> StepError {
    StepError::transient(format!("cannot defragment etcd: {error}"), REMEDY)
}
