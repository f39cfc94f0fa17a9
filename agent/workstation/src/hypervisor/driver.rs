//! The verbs that differ between hypervisors.

use std::path::PathBuf;

use super::error::{HypervisorError, Problem};
use super::mark::{ClusterId, Mark};
use super::vm::{DataDisk, Details, Listing, Vm};
use crate::project::cluster_file::Node;
use crate::project::seeds::hypervisor::VmSpec;
use crate::project::seeds::seed::Seed;

/// The node image: an OVA for vSphere, or a qcow2 file for libvirt.
#[derive(Debug, Clone)]
pub struct Image {
    pub path: PathBuf,
}

/// A VM to create or to finish.
pub struct NewVm<'a> {
    pub cluster: ClusterId,
    pub node: &'a Node,
    pub spec: VmSpec,
    /// The VM that an earlier run has left unfinished, or has not started.
    pub existing: Option<Vm>,
    /// The node's data disks that exist already.
    pub data_disks: Vec<DataDisk>,
}

/// What a command is about to do.
#[derive(Default)]
pub struct Change<'a> {
    pub image: Option<&'a Image>,
    pub create: &'a [NewVm<'a>],
    /// These VMs are deleted first, which frees their names and their capacity.
    pub destroy: &'a [Vm],
    /// These VMs are marked, or lose their seed.
    pub reconfigure: &'a [Vm],
}

/// Every call has a deadline. Every verb can be killed at any point and repeated, and succeeds if its work is already
/// done. Verbs run in parallel for different VMs.
pub trait Hypervisor: Sync {
    fn list(&self) -> Result<Listing, HypervisorError>;

    /// Reads one VM again. Fails if it no longer exists.
    fn inspect(&self, vm: &Vm) -> Result<Details, HypervisorError>;

    /// Returns everything that would make the change fail: permissions, placement, invalid names, capacity and the
    /// image. Changes nothing.
    fn check(&self, change: &Change<'_>) -> Result<Vec<Problem>, HypervisorError>;

    /// Makes the image available to these VMs, unless a complete copy exists.
    fn import(&self, image: &Image, vms: &[NewVm<'_>]) -> Result<(), HypervisorError>;

    /// Creates the VM with its mark, disks and seed, and leaves it off. From the first change on, [`Self::list`] shows
    /// the VM with its mark, or the next call reuses what is left. A finished VM keeps its disks, and gets the new seed.
    fn create(&self, new: &NewVm<'_>, image: &Image, seed: &Seed) -> Result<Vm, HypervisorError>;

    /// Marks a VM that a script has created, without restarting it.
    fn mark(&self, vm: &Vm, mark: &Mark) -> Result<(), HypervisorError>;

    /// Makes the hypervisor run these VMs on different hosts. Returns the reason if it cannot.
    fn keep_apart(&self, group: &str, vms: &[Vm]) -> Result<Option<String>, HypervisorError>;

    fn power_on(&self, vm: &Vm) -> Result<(), HypervisorError>;

    /// Cuts the power. The caller confirms the result with [`Self::inspect`].
    fn power_off(&self, vm: &Vm) -> Result<(), HypervisorError>;

    /// Deletes the seed of a VM, which may be running.
    fn remove_seed(&self, vm: &Vm) -> Result<(), HypervisorError>;

    /// Detaches the data disks and the foreign disks of a VM that is off, and deletes none. Afterwards [`Self::list`]
    /// shows the data disks, also those that a script has created.
    fn detach_disks(&self, vm: &Vm) -> Result<(), HypervisorError>;

    /// Deletes a VM that is off, with its system disk and its seed. It is listed until nothing of it is left.
    fn destroy(&self, vm: &Vm) -> Result<(), HypervisorError>;

    fn delete_disk(&self, disk: &DataDisk) -> Result<(), HypervisorError>;
}
