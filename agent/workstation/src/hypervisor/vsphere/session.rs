//! The state that the driver's parts share.

use std::sync::OnceLock;

use super::collect::Reference;
use super::data_disks::DataDisks;
use super::govc::{Govc, Result};
use super::inventory::Inventory;
use super::machine::{self, Machine};
use crate::hypervisor::error::HypervisorError;
use crate::hypervisor::vm::{DiskKind, Power};
use crate::project::cluster_file::Cluster;

pub struct Vsphere<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) govc: Govc,
    pub(super) inventory: Inventory,
    /// The template that has been found or imported.
    pub(super) template: OnceLock<Reference>,
}

impl<'a> Vsphere<'a> {
    pub fn connect(cluster: &'a Cluster) -> Result<Self> {
        let mut govc = Govc::new()?;
        let inventory = Inventory::read(&govc, cluster)?;
        govc.datacenter = inventory.path(&inventory.datacenter);
        Ok(Self { cluster, govc, inventory, template: OnceLock::new() })
    }

    pub(super) fn data_disks(&self) -> DataDisks<'_> {
        DataDisks { govc: &self.govc, inventory: &self.inventory, cluster: self.cluster }
    }

    pub(super) fn machines(&self) -> Result<Vec<Machine>> {
        machine::list(&self.govc, &self.inventory.datacenter)
    }

    pub(super) fn read(&self, handle: &str) -> Result<Machine> {
        let machines = machine::read(&self.govc, &[handle.parse()?])?;
        Ok(machines.into_iter().next().expect("a missing VM is an error"))
    }

    /// Fails unless the VM is known to be off.
    pub(super) fn read_stopped(&self, handle: &str) -> Result<Machine> {
        let machine = self.read(handle)?;
        match machine.vm.power {
            Power::Off => Ok(machine),
            Power::On => Err(HypervisorError::failed(
                format!("{} is powered on", machine.vm.name),
                "power it off, and run the command again",
            )),
            Power::Unknown => Err(disconnected(&machine)),
        }
    }

    /// `vm.destroy` deletes every attached disk, and powers the VM off even if the deletion is denied.
    pub(super) fn delete(&self, handle: &str) -> Result<()> {
        let machine = self.read_stopped(handle)?;
        if let Some(disk) =
            machine.disks.iter().find(|it| self.data_disks().kind(&machine, it) != DiskKind::System)
        {
            return Err(HypervisorError::failed(
                format!("deleting {} would delete its disk {}", machine.vm.name, disk.path),
                "detach that disk, and run the command again",
            ));
        }
        self.govc.change(&["vm.destroy", handle])
    }
}

pub(super) fn disconnected(machine: &Machine) -> HypervisorError {
    HypervisorError::failed(
        format!("{} may be running, because vCenter is not connected to it or to its host", machine.vm.name),
        "reconnect the host, and run the command again",
    )
}
