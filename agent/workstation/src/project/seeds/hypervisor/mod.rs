//! Renders the files that a hypervisor needs in addition to the seeds, and a script that creates the VMs.

mod inventory;
mod libvirt;
mod proxmox;
mod shared;
mod vm;
mod vsphere;

use super::{Output, RenderError};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
pub use inventory::inventory;
pub use vm::{Nic, Target, Vm as VmSpec, VmDisk};

/// Renders the hypervisor's files, and passes each to `consume`. With `only`, the settings and the script still cover all
/// nodes, unless the cluster is adopted.
pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Target,
    consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    let subnets = cluster.network.subnets.iter().filter(|it| it.vlan.is_some() && it.link.is_none());
    let cards = cluster.nodes.iter().flat_map(|it| &it.cards).filter(|it| it.keys.vlan.is_some());
    let mut tagged = subnets.map(|it| it.cidr.to_string()).chain(cards.filter_map(|it| it.keys.network()));
    if let Some(network) = tagged.next().filter(|_| target != Target::Proxmox) {
        return Err(RenderError::Link { network, cause: "`vlan` applies only to Proxmox" });
    }
    match target {
        Target::Proxmox => proxmox::outputs(cluster, only)?.into_iter().try_for_each(consume),
        Target::Vsphere => vsphere::for_each_output(cluster, secrets, only, consume),
        Target::Libvirt => libvirt::outputs(cluster, only).into_iter().try_for_each(consume),
    }
}
