//! `kindling render --target`: what a hypervisor needs beside the seeds, and a script that makes its VMs.

mod libvirt;
mod proxmox;
mod shared;
mod vsphere;

use std::path::Path;

use crate::cluster_file::Cluster;
use crate::secrets::Secrets;
use crate::seeds::{self, Output, RenderError, Written};
pub(crate) use shared::quoted;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Target {
    Vsphere,
    Libvirt,
    Proxmox,
}

/// Writes the seeds, and the hypervisor's files below `folder`/TARGET. Files have mode 0600, the
/// script 0700; nothing is written before everything is rendered.
pub fn all(
    cluster: &Cluster,
    secrets: &Secrets,
    folder: &Path,
    only: Option<&str>,
    target: Target,
) -> Result<Vec<Written>, RenderError> {
    let outputs = outputs(cluster, secrets, only, target)?;
    let mut written = seeds::all(cluster, secrets, folder, only)?;
    written.extend(seeds::write(folder, &outputs)?);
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
