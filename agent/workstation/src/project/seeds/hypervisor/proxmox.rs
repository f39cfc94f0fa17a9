//! Renders the settings of `create.sh`, which creates the VMs with `qm` on a Proxmox VE host.

use super::shared::{is_listed, table, text};
use super::vm::{Nic, Target, Vm};
use crate::project::cluster_file::Cluster;
use crate::project::cluster_file::placement::{Proxmox, Size, is_proxmox_id};
use crate::project::seeds::{Output, RenderError};

pub fn outputs(cluster: &Cluster, only: Option<&str>) -> Result<Vec<Output>, RenderError> {
    let mut rows = Vec::new();
    let Proxmox { storage, cpu_type, .. } = cluster.proxmox.clone().unwrap_or_default();
    for node in cluster.nodes.iter().filter(|node| is_listed(cluster, node, only)) {
        let Vm { name, size: Size { cpus, memory_mb, disk_gb }, nics, disks, .. } =
            Vm::of(cluster, node, Some(Target::Proxmox));
        let mut row = format!("{} {name} {disk_gb} --cores {cpus} --memory {memory_mb}", node.name);
        for (n, nic) in nics.iter().enumerate() {
            row += &format!(" --net{n} {}", interface(nic)?);
        }
        // The system disk and the seed are the first two.
        for (n, disk) in (2..).zip(disks) {
            row += &format!(
                " --virtio{n} {storage}:{},serial={},discard=on,iothread=1",
                disk.size_gb, disk.serial
            );
        }
        rows.push(row);
    }
    let settings = format!(
        "# Written by `kindling render --target proxmox`, read by create.sh.\ncluster={}\nstorage={storage}\ncpu_type={cpu_type}\n{}",
        cluster.name,
        table("nodes", "node, VM, GiB of the system disk, options of qm", rows)
    );
    Ok(vec![text("proxmox/create.sh", include_str!("create.sh")), text("proxmox/settings", settings)])
}

/// Returns the value of an option such as `--net0`.
fn interface(nic: &Nic) -> Result<String, RenderError> {
    let bridge = nic.link.as_deref().unwrap_or_default();
    if !is_proxmox_id(bridge) {
        return Err(RenderError::Link {
            network: bridge.into(),
            cause: "`link` is not a valid name of a Proxmox bridge",
        });
    }
    let mut value = format!("virtio={},bridge={bridge}", nic.mac);
    value.extend(nic.vlan.map(|id| format!(",tag={id}")));
    value.extend(nic.mtu.map(|mtu| format!(",mtu={mtu}")));
    Ok(value)
}
