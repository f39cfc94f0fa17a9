//! Checks that this host has enough inotify instances for the nodes. All of root's processes share the limit
//! `max_user_instances` (inotify(7)), and a kubelet that gets no instance keeps crashing.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::{Machine, UpError};
use model::role::types::RoleName;

const LIMIT_FILE: &str = "/proc/sys/fs/inotify/max_user_instances";

/// The instances that a node uses, as counted on running nodes: systemd 5, systemd-resolved 1, dbus 1; kubelet 7,
/// containerd 2.4 2, kube-proxy 1; kube-apiserver 6, kube-controller-manager 4; keepalived 1.
fn of(role: RoleName) -> usize {
    match role {
        RoleName::ControlPlane => 28,
        RoleName::Worker => 17,
        RoleName::LoadBalancer | RoleName::Etcd => 8,
    }
}

/// Counts the instances of root's processes.
fn used() -> usize {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter(|entry| entry.metadata().is_ok_and(|data| data.uid() == 0))
        .flat_map(|entry| fs::read_dir(entry.path().join("fd")).into_iter().flatten().flatten())
        .filter(|fd| fs::read_link(fd.path()).is_ok_and(|to| to.as_os_str() == "anon_inode:inotify"))
        .count()
}

/// Checks that there are enough instances for `off`, the nodes that are about to be powered on.
pub fn check<'a>(off: impl Iterator<Item = &'a Machine>) -> Result<(), UpError> {
    // A limit that cannot be read is no error.
    let limit = fs::read_to_string(LIMIT_FILE).ok().and_then(|text| text.trim().parse().ok());
    limit.map_or(Ok(()), |limit| judge(limit, used(), off.map(|machine| of(machine.role)).sum()))
}

fn judge(limit: usize, used: usize, wanted: usize) -> Result<(), UpError> {
    if used + wanted <= limit {
        return Ok(());
    }
    let enough = (used + wanted).next_multiple_of(1024);
    Err(UpError::new(
        format!(
            "not enough inotify instances: the limit for root is {limit}, {used} are in use, and the containers need about {wanted} more"
        ),
        format!(
            "run `sysctl fs.inotify.max_user_instances={enough}`; the setting lasts until the host reboots"
        ),
    ))
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;

    #[test]
    fn what_does_not_fit_is_reported_with_a_number_that_does() {
        assert!(judge(128, 4, 122).is_ok());
        let said = judge(128, 4, 140).expect_err("too many").with_remedy();
        assert!(said.contains("inotify instances: the limit for root is 128, 4 are in use"), "{said}");
        assert!(said.contains("max_user_instances=1024"), "{said}");
    }
}
