//! Renders the files that a hypervisor needs in addition to the seeds, and a script that creates the VMs.

mod libvirt;
mod proxmox;
mod shared;
mod vsphere;

use std::path::Path;

use super::{Output, RenderError, Written};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use crate::project::seeds;
pub(crate) use shared::quoted;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Target {
    Vsphere,
    Libvirt,
    Proxmox,
}

/// Writes the seeds, and the hypervisor's files below `directory`/TARGET. Files have mode 0600, the
/// script 0700; nothing is written before everything is rendered.
pub fn all(
    cluster: &Cluster,
    secrets: &Secrets,
    directory: &Path,
    only: Option<&str>,
    target: Target,
) -> Result<Vec<Written>, RenderError> {
    let outputs = outputs(cluster, secrets, only, target)?;
    let mut written = seeds::all(cluster, secrets, directory, only)?;
    written.extend(seeds::write(directory, &outputs)?);
    Ok(written)
}

/// Renders the hypervisor's files in memory. With `only`, settings and script are still those of the whole cluster.
pub fn outputs(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Target,
) -> Result<Vec<Output>, RenderError> {
    if target != Target::Proxmox
        && let Some(subnet) = cluster.network.subnets.iter().find(|it| it.vlan.is_some() && it.link.is_none())
    {
        return Err(RenderError::Link { subnet: subnet.cidr, cause: "`vlan` applies only to Proxmox" });
    }
    match target {
        Target::Proxmox => proxmox::outputs(cluster),
        Target::Vsphere => vsphere::outputs(cluster, secrets, only),
        Target::Libvirt => Ok(libvirt::outputs(cluster, only)),
    }
}
