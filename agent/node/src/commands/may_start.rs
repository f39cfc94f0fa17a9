//! Implements `kindling may-start`, which systemd runs before it starts the kubelet or etcd. The command fails if
//! starting is unsafe, for example if this node's etcd member was removed from the cluster.

use std::path::Path;

use crate::backup::fence;
use crate::rollout::node::{etcd_service, version_switch};
use crate::system::config::{current_role, spec_of};
use crate::system::data_disks;
use crate::system::{address_conflict, dhcp, early_connections, identity, split_brain, status_record};
use host::linux::Linux;
use host::role_file::load_here;
use model::error::{CliResult, Exit};
use model::paths::ROLE_FILE;

/// Decides whether systemd may start the kubelet or etcd on this node. Returns an error to block the start. If the
/// check cannot be completed, the start is allowed.
pub fn may_start() -> CliResult {
    let host = Linux::default();
    fence::check(&host)?;
    version_switch::check_finished(&host)?;
    if let Ok(role) = current_role(&host) {
        // Without its disk, a pod would write to the empty mount point.
        for disk in &role.host.disks {
            data_disks::mount(&host, disk, false)?;
        }
        spec_of(&host, &role, false).iter().for_each(|spec| early_connections::refuse(&host, spec));
        if role.network.address.is_dhcp() {
            dhcp::update_kubelet_flags(&host, &spec_of(&host, &role, false)?)?;
        }
    }
    // Skip the check until the node has joined, because a join in progress can look like a removed etcd member.
    if !status_record::load(&host).is_ok_and(|status| status.is_some_and(|status| status.has_joined())) {
        return Ok(Exit::Done);
    }
    let Ok((spec, _)) = load_here(Path::new(ROLE_FILE), &host) else { return Ok(Exit::Done) };
    // A seed from another cluster must not keep this node's kubelet or etcd from starting.
    let Ok(spec) = identity::accepted(&host, spec) else { return Ok(Exit::Done) };
    address_conflict::check(&host, &spec)?;
    match split_brain::check(&host, &spec).and_then(|()| etcd_service::ensure_etcd_version(&host, &spec)) {
        Err(error) if !error.retry => Err(error.into()),
        Err(error) => {
            eprintln!(
                "kindling: cannot check this node's etcd data and etcd version: {error}; allowing the kubelet or etcd to start anyway"
            );
            Ok(Exit::Done)
        }
        Ok(()) => Ok(Exit::Done),
    }
}
