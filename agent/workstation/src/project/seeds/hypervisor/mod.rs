//! Renders the files that a hypervisor needs in addition to the seeds, and a script that creates the VMs.

mod inventory;
pub mod libvirt;
mod proxmox;
mod shared;
mod vm;
mod vsphere;
mod wrapper;

use super::seed::Seed;
use super::{Output, RenderError};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
pub use inventory::inventory;
pub use vm::{Nic, Target, Vm as VmSpec, VmDisk};
pub use vsphere::guestinfo;
pub use wrapper::{Origin, settings};

/// Renders the hypervisor's files, and passes each to `consume`. With `only`, the settings and the script still cover all
/// nodes, unless the cluster is adopted.
pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Target,
    consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    check_links(cluster, target)?;
    match target {
        Target::Proxmox => proxmox::outputs(cluster, only)?.into_iter().try_for_each(consume),
        Target::Vsphere => vsphere::for_each_output(cluster, secrets, only, consume),
        Target::Libvirt => libvirt::outputs(cluster, only).into_iter().try_for_each(consume),
    }
}

/// Returns a node's seed for this hypervisor, and whether the manifests had to be left out of it.
pub fn seed(
    cluster: &Cluster,
    secrets: &Secrets,
    node: &Node,
    target: Target,
) -> Result<(Seed, bool), RenderError> {
    check_links(cluster, target)?;
    if target != Target::Vsphere {
        return Ok((super::seed_of(cluster, secrets, node)?, false));
    }
    let (seed, lacks_manifests) = vsphere::fitting_seed(cluster, secrets, node)?;
    guestinfo(node, &seed)?;
    Ok((seed, lacks_manifests))
}

fn check_links(cluster: &Cluster, target: Target) -> Result<(), RenderError> {
    let subnets = cluster.network.subnets.iter().filter(|it| it.vlan.is_some() && it.link.is_none());
    let cards = cluster.nodes.iter().flat_map(|it| &it.cards).filter(|it| it.keys.vlan.is_some());
    let mut tagged = subnets.map(|it| it.cidr.to_string()).chain(cards.filter_map(|it| it.keys.network()));
    if let Some(network) = tagged.next().filter(|_| target != Target::Proxmox) {
        return Err(RenderError::Link { network, cause: "`vlan` applies only to Proxmox" });
    }
    Ok(())
}
