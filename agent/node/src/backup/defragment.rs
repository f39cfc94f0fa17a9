//! Defragments etcd when that frees enough space, and recovers from a NOSPACE alarm.
//!
//! Only the etcd leader's node does this work, for all members in sequence. At most one member is therefore blocked at a
//! time. A Lease could not ensure that, because etcd accepts no writes during the alarm.

use host::Host;
use host::api::etcd::space::{Databases, failed};
use host::api::etcd::{Etcd, Storage};
use host::error::StepError;
use model::role::{NodeSpec, Role};

/// A member is defragmented if that frees at least this many bytes, and at least half of its database.
const MIN_FREED_BYTES: u64 = 64 << 20;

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
    if !etcd.leads(own).map_err(failed)? {
        return Ok(());
    }
    let databases = Databases::of(&etcd, own)?;
    if databases.clear_nospace(report)? {
        return databases.check_free().map(drop);
    }
    let is_fragmented =
        |it: Storage| it.bytes.saturating_sub(it.bytes_in_use) >= MIN_FREED_BYTES.max(it.bytes / 2);
    for &address in databases.members() {
        // If leadership has moved, another node may have started the same work.
        if is_fragmented(etcd.storage(address).map_err(failed)?)
            && etcd.leads(own).map_err(failed)?
            && !is_upgrading()
        {
            databases.defragment(address, report)?;
        }
    }
    Ok(())
}
