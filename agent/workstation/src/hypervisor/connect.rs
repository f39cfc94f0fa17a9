//! Selects the driver.

use super::driver::Hypervisor;
use super::error::HypervisorError;
use super::libvirt::Libvirt;
use super::vsphere::Vsphere;
use crate::project::cluster_file::Cluster;
use crate::project::seeds::hypervisor::Target;

/// Checks the hypervisor's tool, and logs in if it has sessions. Dropping the result logs out.
pub fn connect(cluster: &Cluster, target: Target) -> Result<Box<dyn Hypervisor + '_>, HypervisorError> {
    match target {
        Target::Vsphere => Ok(Box::new(Vsphere::connect(cluster)?)),
        Target::Libvirt => Ok(Box::new(Libvirt::connect(cluster)?)),
        Target::Proxmox => Err(HypervisorError::not_configured(
            "Kindling does not manage VMs on Proxmox",
            "run `kindling render --target proxmox`, and then its script on the Proxmox host",
        )),
    }
}
