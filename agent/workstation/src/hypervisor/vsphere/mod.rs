//! The driver for vCenter and standalone ESXi hosts, which runs govc.
//!
//! A VM is addressed by its managed object reference. Its mark is a key in its advanced configuration, and its seed is
//! in guestinfo.

mod check;
mod collect;
mod create;
mod data_disks;
mod govc;
mod inventory;
mod machine;
mod rules;
mod session;
mod template;

use super::disk_name::DiskName;
use super::driver::{Change, Hypervisor, Image, NewVm};
use super::error::Problem;
use super::mark::Mark;
use super::vm::{AttachedDisk, DataDisk, Details, DiskKind, Listing, Power, Vm};
use crate::project::seeds::seed::Seed;
use govc::Result;
use machine::{Machine, SEED_KEY};
pub use session::Vsphere;
use session::disconnected;

impl Hypervisor for Vsphere<'_> {
    fn list(&self) -> Result<Listing> {
        // A marked VM counts in every VM folder. Names conflict only within one.
        let (folder, prefix) = (self.inventory.folder(self.cluster).ok(), format!("{}-", self.cluster.name));
        let is_listed = |it: &Machine| !it.is_template && (it.vm.mark.is_some() || it.folder == folder);
        let (mut machines, others): (Vec<_>, Vec<_>) =
            self.machines()?.into_iter().filter(is_listed).partition(|it| it.vm.name.starts_with(&prefix));
        // The devices are too large to read for a whole datacenter.
        if !machines.is_empty() {
            machines =
                machine::read(&self.govc, &Vec::from_iter(machines.into_iter().map(|it| it.reference)))?;
        }
        let (data_disks, mut gaps) = self.data_disks().list();
        gaps.extend(machines.iter().filter(|it| it.vm.uuid.is_empty()).map(|it| {
            Problem::new(
                format!("vSphere cannot read the configuration of {}", it.vm.name),
                "restore the access to its datastore, or remove the VM from the inventory if it is lost",
            )
        }));
        Ok(Listing { vms: machines.into_iter().chain(others).map(|it| it.vm).collect(), data_disks, gaps })
    }

    fn inspect(&self, vm: &Vm) -> Result<Details> {
        let machine = self.read(&vm.handle)?;
        let disk = |it: &machine::Disk| AttachedDisk {
            path: it.path.clone(),
            kind: self.data_disks().kind(&machine, it),
        };
        Ok(Details {
            power: machine.vm.power,
            macs: machine.adapters.iter().map(|it| it.mac.clone()).collect(),
            disks: machine.disks.iter().map(disk).collect(),
            has_snapshots: machine.has_snapshots,
        })
    }

    fn check(&self, change: &Change<'_>) -> Result<Vec<Problem>> {
        self.problems(change)
    }

    fn import(&self, image: &Image, vms: &[NewVm<'_>]) -> Result<()> {
        match vms.iter().find(|it| it.existing.as_ref().is_none_or(|it| !it.is_finished)) {
            Some(first) if !self.inventory.is_esxi => self.template(image, first).map(drop),
            _ => Ok(()),
        }
    }

    fn create(&self, new: &NewVm<'_>, image: &Image, seed: &Seed) -> Result<Vm> {
        let machine = match new.existing.as_ref().map(|it| self.read_stopped(&it.handle)).transpose()? {
            Some(machine) if machine.vm.is_finished => machine,
            unfinished => {
                // Its disk may be incomplete, and it has never had a seed.
                if let Some(Machine { vm, .. }) = &unfinished {
                    self.detach_disks(vm)?;
                    self.delete(&vm.handle)?;
                }
                self.build(new, image)?
            }
        };
        self.finish(&machine, new, seed)?;
        Ok(self.read(&machine.vm.handle)?.vm)
    }

    fn mark(&self, vm: &Vm, mark: &Mark) -> Result<()> {
        let seed = format!("{SEED_KEY}=stored");
        self.govc.change(&["vm.change", "-vm", &vm.handle, "-e", &machine::mark_setting(mark), "-e", &seed])
    }

    fn keep_apart(&self, group: &str, vms: &[Vm]) -> Result<Option<String>> {
        self.set_rules(group, vms)
    }

    fn power_on(&self, vm: &Vm) -> Result<()> {
        self.power(vm, Power::On, "-on")
    }

    fn power_off(&self, vm: &Vm) -> Result<()> {
        self.power(vm, Power::Off, "-off")
    }

    /// Redacts the user data as cloud-init does. The metadata stays, or the next boot would count as a first one.
    fn remove_seed(&self, vm: &Vm) -> Result<()> {
        #[rustfmt::skip]
        let arguments = [
            "vm.change", "-vm", &vm.handle,
            "-e", "guestinfo.userdata=---",
            "-e", "guestinfo.userdata.encoding=",
            "-e", &format!("{SEED_KEY}="),
        ];
        self.govc.change(&arguments)
    }

    fn detach_disks(&self, vm: &Vm) -> Result<()> {
        let machine = self.read_stopped(&vm.handle)?;
        for disk in &machine.disks {
            match (self.data_disks().kind(&machine, disk), &machine.vm.mark) {
                (DiskKind::System, _) => continue,
                (DiskKind::Data { serial }, Some(mark)) => {
                    self.data_disks().move_in(disk, &DiskName::new(&mark.cluster, &mark.node, &serial))?;
                }
                _ => {}
            }
            self.govc.change(&["device.remove", "-vm", &vm.handle, "-keep", &disk.device])?;
        }
        Ok(())
    }

    fn destroy(&self, vm: &Vm) -> Result<()> {
        let is_gone = || self.machines().is_ok_and(|all| all.iter().all(|it| it.vm.handle != vm.handle));
        self.delete(&vm.handle).or_else(|error| if is_gone() { Ok(()) } else { Err(error) })
    }

    fn delete_disk(&self, disk: &DataDisk) -> Result<()> {
        self.data_disks().delete(disk)
    }
}

impl Vsphere<'_> {
    /// `vm.power` fails if the VM is in that state already, and with `-force` it hides every error.
    fn power(&self, vm: &Vm, wanted: Power, flag: &str) -> Result<()> {
        let machine = self.read(&vm.handle)?;
        match machine.vm.power {
            Power::Unknown => Err(disconnected(&machine)),
            power if power == wanted => Ok(()),
            _ => self.govc.change(&["vm.power", flag, &vm.handle]),
        }
    }
}
