//! Renders the files that a hypervisor needs in addition to the seeds, and a script that creates the VMs.

mod libvirt;
mod proxmox;
mod shared;
mod vsphere;

use super::{Output, RenderError};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
pub(crate) use shared::quoted;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Target {
    Vsphere,
    Libvirt,
    Proxmox,
}

/// Renders the hypervisor's files in memory. With `only`, the settings and the script still cover all nodes.
pub fn outputs(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Target,
) -> Result<Vec<Output>, RenderError> {
    let mut all = Vec::new();
    for_each_output(cluster, secrets, only, target, |output| {
        all.push(output);
        Ok(())
    })?;
    Ok(all)
}

/// Like [`outputs`], but passes each file to `consume`.
pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Target,
    consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    if target != Target::Proxmox
        && let Some(subnet) = cluster.network.subnets.iter().find(|it| it.vlan.is_some() && it.link.is_none())
    {
        return Err(RenderError::Link { subnet: subnet.cidr, cause: "`vlan` applies only to Proxmox" });
    }
    match target {
        Target::Proxmox => proxmox::outputs(cluster)?.into_iter().try_for_each(consume),
        Target::Vsphere => vsphere::for_each_output(cluster, secrets, only, consume),
        Target::Libvirt => libvirt::outputs(cluster, only).into_iter().try_for_each(consume),
    }
}
