//! Stops this node's pods for a shutdown of the whole cluster. They stay bound to the node, and start again at its boot.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Run;
use crate::system::api::as_kubelet;
use crate::system::containers::{self, Container};
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::systemd::{self, Action};
use host::Command;
use host::api::objects::Pod;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::error::StepError;
use model::paths::{KUBELET_CONF, unit};
use model::text::output::short_list;

/// The highest priority that an operator can define. Storage systems use it, or a system priority above it.
const CRITICAL_PRIORITY: i32 = 1_000_000_000;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(120);
const MOUNT_TABLE: &str = "/proc/self/mountinfo";

impl Run<'_> {
    /// Returns the pods outside kube-system that other pods may need until they have stopped.
    fn system_pods(&self) -> Result<BTreeSet<String>, StepError> {
        let spec = self.spec()?;
        let pods = as_kubelet(self.host, spec).ok().and_then(|api| api.pods_on(spec.name.as_str()).ok());
        if pods.is_none() {
            (self.report)(
                "warning: the Kubernetes API is down, so only kube-system's pods stop after the workloads",
            );
        }
        let is_system = |pod: &&Pod| pod.stays() || pod.spec.priority >= CRITICAL_PRIORITY;
        Ok(pods.iter().flatten().filter(is_system).map(|pod| pod.metadata.full_name()).collect())
    }

    /// Returns the running containers that this step stops.
    fn to_stop(&self, system: bool) -> Result<Vec<Container>, StepError> {
        let later = if system { BTreeSet::new() } else { self.system_pods()? };
        let mut list = containers::running(self.host)?;
        list.retain(|container| match container.names() {
            [KUBE_SYSTEM, _, name] => system && !COMPONENTS.contains(&name),
            [namespace, pod, _] => !later.contains(&format!("{namespace}/{pod}")),
        });
        Ok(list)
    }

    pub(super) fn stop_pods(&self, system: bool, timeout_secs: u32, force: bool) -> Result<(), StepError> {
        if !force {
            self.check_no_upgrade()?;
        }
        if !host::exists(self.host, KUBELET_CONF)? {
            return Ok(());
        }
        let (host, limit) = (self.host, u64::from(timeout_secs));
        let what = if system { "the remaining pods" } else { "the workloads" };
        let longest = self.to_stop(system)?.iter().map(Container::grace_secs).max().unwrap_or(0).min(limit);
        self.change(&format!("stop {what} within {longest} s"), || {
            (self.report)(&format!("stopping {what} within {longest} s"));
            host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
            containers::stop(host, &self.to_stop(system)?, limit)?;
            // A volume's server may be a pod that stops next.
            host.run(&Command::new("sync", [""; 0]).timeout(FLUSH_TIMEOUT))?;
            if system { Ok(()) } else { self.unmount_volumes() }
        })
    }

    /// Unmounting a volume at the power-off would wait forever for a server that has stopped.
    fn unmount_volumes(&self) -> Result<(), StepError> {
        let running = containers::running(self.host)?;
        let running = BTreeSet::from_iter(running.iter().filter_map(Container::pod_uid));
        let mounted = || -> Result<Vec<String>, StepError> {
            Ok(unused_volumes(&host::read_text(self.host, MOUNT_TABLE)?.unwrap_or_default(), &running))
        };
        let targets = mounted()?;
        if targets.is_empty() {
            return Ok(());
        }
        (self.report)("unmounting the workloads' volumes");
        let args = ["--no-canonicalize".to_owned()].into_iter().chain(targets);
        let result = self.host.run(&Command::new("umount", args).timeout(FLUSH_TIMEOUT));
        // The data has been flushed, so a volume that stays mounted can only delay the power-off.
        if let (Err(error), left @ [_, ..]) = (result, &mounted()?[..]) {
            log::warn!("{error}");
            (self.report)(&format!("warning: the power-off may hang on these mounts: {}", short_list(left)));
        }
        Ok(())
    }
}

/// Returns the mount points of the attached or remote volumes that no pod in `running` uses, in the order to unmount.
///
/// The kubelet or a driver stages such a volume below `plugins`, and mounts it again for each pod.
fn unused_volumes(mount_table: &str, running: &BTreeSet<&str>) -> Vec<String> {
    // The third field is the device, and the fifth the mount point. The type follows " - " (proc_pid_mountinfo(5)).
    let mounts = mount_table.lines().filter(|line| !line.contains(" - tmpfs ")).filter_map(|line| {
        let mut fields = line.split(' ');
        Some((fields.nth(2)?, fields.nth(1)?))
    });
    let (mut of_stopped, mut needed, mut local) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (device, target) in mounts.clone() {
        match pod_of(target) {
            Some(uid) if running.contains(uid) => needed.insert(device),
            Some(_) => of_stopped.insert(device),
            None if target.contains("/kubelet/plugins/") => continue,
            None => local.insert(device),
        };
    }
    let unused = mounts.rev().filter(|(device, target)| {
        of_stopped.contains(device)
            && !local.contains(device)
            && pod_of(target).map_or(!needed.contains(device), |uid| !running.contains(uid))
    });
    unused.map(|(_, target)| target.to_owned()).collect()
}

/// Returns the UID of the pod whose directory contains `target`.
fn pod_of(target: &str) -> Option<&str> {
    target.split_once("/kubelet/pods/")?.1.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_volumes_of_stopped_pods_are_unmounted_before_their_staging_mounts() {
        let mounts = [
            ("8:3", "/var", "ext4"),
            ("251:0", "/k/kubelet/plugins/rbd/globalmount", "ext4"),
            ("251:0", "/k/kubelet/pods/db/volumes/csi/rbd/mount", "ext4"),
            ("251:0", "/k/kubelet/pods/db/volume-subpaths/rbd/main/0", "ext4"),
            ("0:50", "/k/kubelet/pods/db/volumes/projected/token", "tmpfs"),
            ("8:3", "/k/kubelet/pods/db/volumes/local-volume/disk", "ext4"),
            ("8:3", "/k/kubelet/plugins/driver", "ext4"),
            ("0:60", "/k/kubelet/plugins/cephfs/globalmount", "ceph"),
            ("0:60", "/k/kubelet/pods/db/volumes/csi/cephfs/mount", "ceph"),
            ("0:60", "/k/kubelet/pods/daemon/volumes/csi/cephfs/mount", "ceph"),
        ];
        let table =
            mounts.map(|(device, target, kind)| format!("9 1 {device} / {target} rw - {kind} source rw"));
        assert_eq!(unused_volumes(&table.join("\n"), &["daemon"].into()), [8, 3, 2, 1].map(|n| mounts[n].1));
    }
}
