//! Replaces a node's VM, and keeps its data disks.

use super::delete::Deletion;
use super::driver::{Change, Image, NewVm};
use super::error::HypervisorError;
use super::inventory::{Found, Inventory, not_taken_over};
use super::site::Site;
use super::vm::Power;
use crate::project::cluster_file::Node;
use crate::project::seeds::seed::Seed;

pub struct Replacement<'c> {
    /// Has no VM if the old one is already deleted. Its refusals are those of the whole replacement.
    pub old: Deletion,
    pub new: NewVm<'c>,
}

impl Replacement<'_> {
    /// `None` if the node has no VM.
    pub fn power(&self) -> Option<Power> {
        self.old.vms.first().map(|it| it.power)
    }

    /// Returns the mount points whose disks outlive the old VM.
    pub fn kept_mounts(&self) -> Vec<String> {
        let exists = |serial: &str| self.old.data_disks.iter().any(|it| it.serial == serial);
        let kept =
            self.new.node.disks.iter().filter(|it| it.to_create().is_none_or(|(serial, _)| exists(serial)));
        kept.map(|it| it.disk.mount.clone()).collect()
    }
}

impl<'a> Site<'a> {
    /// Changes nothing.
    pub fn plan_replacement(
        &self,
        inventory: &Inventory<'a>,
        node: &'a Node,
        image: &Image,
    ) -> Result<Replacement<'a>, HypervisorError> {
        let refused = |problem| HypervisorError::Refused(vec![problem]);
        if let Found::Claimable(vm) = inventory.find(node).map_err(refused)? {
            return Err(refused(not_taken_over(vm)));
        }
        let (mut old, new) =
            (self.inspect_all(inventory, |it| it == node.name.as_str()), inventory.new_vm(node, None));
        let destroy =
            &Vec::from_iter(inventory.owned().filter(|it| it.0 == node.name.as_str()).map(|it| it.1.clone()));
        let change =
            Change { image: Some(image), create: std::slice::from_ref(&new), destroy, ..Change::default() };
        old.refusals.extend(self.driver.check(&change)?);
        Ok(Replacement { old, new })
    }

    /// `leave` takes the node out of the cluster, and returns whether it is shutting down. `seed` runs when the old VM is
    /// off, so that its bootstrap token is for the new one.
    pub fn replace<E: From<HypervisorError>>(
        &self,
        Replacement { old, new }: &Replacement<'a>,
        image: &Image,
        leave: impl FnOnce() -> Result<bool, E>,
        seed: impl FnOnce() -> Result<Seed, E>,
        starts: bool,
    ) -> Result<(), E> {
        if !old.refusals.is_empty() {
            return Err(HypervisorError::Refused(old.refusals.clone()).into());
        }
        self.import(image, std::slice::from_ref(new))?;
        let is_shutting_down = leave()?;
        old.vms.iter().try_for_each(|it| self.stop(it, is_shutting_down))?;
        let seed = seed()?;
        old.vms.iter().try_for_each(|it| self.detach(it))?;
        let new = self.inventory()?.new_vm(new.node, None);
        if let Some(lost) =
            old.data_disks.iter().find(|disk| new.data_disks.iter().all(|it| it.serial != disk.serial))
        {
            return Err(HypervisorError::failed(
                format!(
                    "{}: the hypervisor does not list the data disk {}, so the VM was not deleted",
                    lost.node, lost.path
                ),
                "check that the disk's storage is reachable, and repeat the command",
            )
            .into());
        }
        old.vms.iter().try_for_each(|it| self.destroy(it))?;
        Ok(self.create(&[new], image, &|_| Ok(seed.clone()), starts)?)
    }
}
