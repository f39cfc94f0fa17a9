//! Finds what an operator should know about a node, although it does not make the node unhealthy.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::system::facts::IN_CONTAINER;
use crate::system::{clock, fsck};
use host::{Host, may_exist};
use model::node_api::views::{Fault, FaultKind, NodeStatus};
use model::role::NodeSpec;

/// chrony needs the network, and several replies from a server.
const SYNC_GRACE_SECS: u64 = 120;

/// Sets `clock_synchronized` and `warnings`.
pub fn add(status: &mut NodeStatus, host: &dyn Host, spec: Option<&NodeSpec>) {
    // A container uses its host's clock and file systems.
    if may_exist(host, IN_CONTAINER) {
        return;
    }
    let mut warn = |kind, name: &str, cause: String, remedy: String| {
        status.warnings.push(Fault { kind, name: name.to_owned(), cause, remedy });
    };
    for (name, seconds) in fsck::repairs(host, &status.boot_id) {
        let time = OffsetDateTime::from_unix_timestamp(seconds as i64).ok();
        let time = time.and_then(|it| it.format(&Rfc3339).ok()).unwrap_or_default();
        warn(
            FaultKind::Disk,
            &name,
            format!("the file system was damaged, and was repaired at {time}; files may be missing"),
            "check the hypervisor's storage. If the node or its workloads lack data, see \"A file system is damaged\" in docs/storage.md".into(),
        );
    }
    let disks = spec.and_then(NodeSpec::kubernetes).into_iter().flat_map(|it| &it.host.disks);
    for mount in disks.map(|disk| disk.mount.as_str()).chain(["/var"]).filter(|it| fsck::has_errors(host, it))
    {
        let cause = "the kernel has found errors in the file system".into();
        warn(FaultKind::Disk, mount, cause, "run `kindling reboot NODE`, which repairs it".into());
    }
    let is_synchronized = clock::is_synchronized(host);
    if !is_synchronized && status.uptime_secs >= SYNC_GRACE_SECS {
        let remedy = match spec.is_some_and(|it| !it.network.time.ntp.is_empty()) {
            true => {
                "check that the servers in [network] ntp are synchronized and reachable on UDP port 123, and run `kindling node logs NODE --unit chrony`"
            }
            false => {
                "list reachable servers under [network] ntp in the cluster file, and run `kindling apply`"
            }
        };
        warn(FaultKind::Clock, "clock", "not synchronized with any NTP server".into(), remedy.into());
    }
    status.clock_synchronized = Some(is_synchronized);
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    fn status(host: &Fake, uptime_secs: u64) -> (Option<bool>, Vec<String>) {
        let mut status = NodeStatus { uptime_secs, ..NodeStatus::default() };
        add(&mut status, host, None);
        (status.clock_synchronized, status.warnings.into_iter().map(|it| it.name).collect())
    }

    #[test]
    fn unsynchronized_clock_is_reported_once_chrony_has_had_time() {
        let host = Fake::new();
        assert_eq!(status(&host, 600), (Some(true), vec![]));
        host.no_time_server.set(true);
        assert_eq!(status(&host, 10), (Some(false), vec![]));
        assert_eq!(status(&host, 600), (Some(false), vec!["clock".into()]));
        host.put(IN_CONTAINER, "systemd-nspawn");
        assert_eq!(status(&host, 600), (None, vec![]));
    }

    #[test]
    fn errors_in_var_are_reported_before_the_repair() {
        let host = Fake::new();
        host.put("/proc/self/mounts", "/dev/vda6 /var ext4 rw 0 0\n");
        for (count, expected) in [("0\n", &[][..]), ("3\n", &["/var"])] {
            host.put("/sys/fs/ext4/vda6/errors_count", count);
            assert_eq!(status(&host, 600).1, expected);
        }
    }
}
