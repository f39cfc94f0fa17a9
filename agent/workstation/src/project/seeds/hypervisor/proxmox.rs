//! Renders the settings of `create.sh`, which creates the VMs with `qm` on a Proxmox VE host.

use super::shared::{machine, quoted, text};
use crate::project::cluster_file::placement::{Proxmox, is_proxmox_id};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::{Output, RenderError};

pub fn outputs(cluster: &Cluster) -> Result<Vec<Output>, RenderError> {
    let placement = cluster.proxmox.clone().unwrap_or_default();
    let line = |node: &Node| {
        Ok(format!(
            "{} {} {}",
            node.name,
            machine(cluster, &node.name),
            interface(cluster, &placement, node)?
        ))
    };
    let nodes = cluster.nodes.iter().map(line).collect::<Result<Vec<_>, RenderError>>()?;
    let Proxmox { storage, cpu_type, size, .. } = &placement;
    let settings = format!(
        "# Written by `kindling render --target proxmox`, read by create.sh.\n\
         cluster={}\nstorage={storage}\ncpu_type={cpu_type}\ncpus={}\nmemory_mb={}\ndisk_gb={}\n# node, VM, net0\nnodes={}\n",
        cluster.name,
        size.cpus,
        size.memory_mb,
        size.disk_gb,
        quoted(&nodes.join("\n"))
    );
    Ok(vec![text("proxmox/create.sh", include_str!("create.sh")), text("proxmox/settings", settings)])
}

/// Returns the value of `--net0`.
fn interface(cluster: &Cluster, placement: &Proxmox, node: &Node) -> Result<String, RenderError> {
    let subnet = cluster.network.subnet_of(node);
    let bridge = subnet.link.as_ref().unwrap_or(&placement.bridge);
    if !is_proxmox_id(bridge) {
        return Err(RenderError::Link {
            subnet: subnet.cidr,
            cause: "`link` is not a valid name of a Proxmox bridge",
        });
    }
    let mut value = format!("virtio={},bridge={bridge}", node.mac);
    value.extend(
        subnet.vlan.or(placement.vlan.filter(|_| subnet.link.is_none())).map(|id| format!(",tag={id}")),
    );
    value.extend(cluster.network.settings.mtu.map(|mtu| format!(",mtu={mtu}")));
    Ok(value)
}
