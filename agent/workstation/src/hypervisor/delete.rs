//! Deletes VMs without their data disks, and data disks on request.

use std::time::Duration;

use serde::Serialize;

use super::driver::Change;
use super::error::{HypervisorError, Problem};
use super::inventory::{Inventory, disconnected};
use super::site::{Site, Step, complete, each, on};
use super::vm::{Details, DiskKind, Power, Vm};
use host::poll::Poller;
use model::text::hidden::shown;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The VMs and the data disks of some nodes.
#[derive(Default, Serialize)]
pub struct Deletion {
    pub vms: Vec<Doomed>,
    pub data_disks: Vec<Disk>,
    pub deletes_data: bool,
    pub refusals: Vec<Problem>,
}

/// A VM to delete.
#[derive(Serialize)]
pub struct Doomed {
    pub node: String,
    #[serde(rename = "vm")]
    pub name: String,
    pub power: Power,
    /// The attached disks that are not Kindling's. They are never deleted.
    pub other_disks: Vec<String>,
    #[serde(skip)]
    pub(super) vm: Vm,
}

#[derive(Serialize)]
pub struct Disk {
    pub node: String,
    pub serial: String,
    pub path: String,
}

impl Deletion {
    /// Names everything that is deleted or kept, each with its node.
    pub fn describe(&self) -> Vec<(&str, String)> {
        let mut lines = Vec::new();
        for Doomed { node, name, other_disks, .. } in &self.vms {
            lines.push((node.as_str(), format!("delete the VM {name} with its system disk")));
            lines.extend(
                other_disks.iter().map(|it| (node.as_str(), format!("detach and keep the disk {it}"))),
            );
        }
        let verb = if self.deletes_data { "delete" } else { "keep" };
        lines.extend(
            self.data_disks.iter().map(|it| (it.node.as_str(), format!("{verb} the data disk {}", it.path))),
        );
        lines.sort_by_key(|(node, _)| *node);
        lines.into_iter().map(|(node, text)| (node, shown(&text))).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.vms.is_empty() && (!self.deletes_data || self.data_disks.is_empty())
    }
}

impl Site<'_> {
    /// Plans the deletion for the selected nodes, which the cluster file may lack. Changes nothing.
    pub fn plan_deletion(
        &self,
        inventory: &Inventory<'_>,
        is_selected: impl Fn(&str) -> bool,
        deletes_data: bool,
    ) -> Result<Deletion, HypervisorError> {
        let mut deletion = self.inspect_all(inventory, is_selected);
        deletion.deletes_data = deletes_data;
        let destroy = &Vec::from_iter(deletion.vms.iter().map(|it| it.vm.clone()));
        if !destroy.is_empty() {
            deletion.refusals.extend(self.driver.check(&Change { destroy, ..Change::default() })?);
        }
        Ok(deletion)
    }

    pub(super) fn inspect_all(
        &self,
        inventory: &Inventory<'_>,
        is_selected: impl Fn(&str) -> bool,
    ) -> Deletion {
        let selected = Vec::from_iter(inventory.owned().filter(|(node, _)| is_selected(node)));
        let (inspected, refusals) = each(&selected, |(node, vm)| Ok((*node, *vm, self.inspect(vm)?)));
        let listed = inventory.data_disks().filter(|it| is_selected(&it.node));
        let listed =
            listed.map(|it| Disk { node: it.node.clone(), serial: it.serial.clone(), path: it.path.clone() });
        let mut deletion = Deletion { data_disks: listed.collect(), refusals, ..Deletion::default() };
        for (node, vm, Details { power, disks, .. }) in inspected {
            let mut other_disks = Vec::new();
            for disk in disks {
                match disk.kind {
                    DiskKind::System => {}
                    DiskKind::Foreign => other_disks.push(disk.path),
                    // A disk from a script is listed only after it has been detached.
                    DiskKind::Data { serial } => {
                        if !deletion.data_disks.iter().any(|it| it.node == node && it.serial == serial) {
                            deletion.data_disks.push(Disk { node: node.into(), serial, path: disk.path });
                        }
                    }
                }
            }
            deletion.vms.push(Doomed {
                node: node.into(),
                name: vm.name.clone(),
                power,
                other_disks,
                vm: vm.clone(),
            });
        }
        deletion
    }

    /// Fails unless the VM can be deleted safely.
    fn inspect(&self, vm: &Vm) -> Result<Details, HypervisorError> {
        let is_known =
            |power| (power != Power::Unknown).then_some(()).ok_or(HypervisorError::Failed(disconnected(vm)));
        is_known(vm.power)?;
        let details = self.driver.inspect(vm)?;
        is_known(details.power)?;
        if details.has_snapshots {
            return Err(HypervisorError::failed(
                format!(
                    "the VM {} has snapshots, which may hold the current content of its data disks",
                    vm.name
                ),
                "delete the VM's snapshots in the hypervisor",
            ));
        }
        Ok(details)
    }

    /// Deletes what `deletion` names. `is_shutting_down` gives the VMs time to power off by themselves.
    pub fn delete(&self, deletion: &Deletion, is_shutting_down: bool) -> Result<(), HypervisorError> {
        if !deletion.refusals.is_empty() {
            return Err(HypervisorError::Refused(deletion.refusals.clone()));
        }
        let delete = |it: &Doomed| {
            self.stop(it, is_shutting_down).and_then(|()| self.detach(it)).and_then(|()| self.destroy(it))
        };
        complete(each(&deletion.vms, delete).1)?;
        if !deletion.deletes_data || deletion.data_disks.is_empty() {
            return Ok(());
        }
        let inventory = self.inventory()?;
        complete(inventory.gaps().to_vec())?;
        let is_named = |node: &str, serial: &str| {
            deletion.data_disks.iter().any(|it| it.node == node && it.serial == serial)
        };
        let disks = Vec::from_iter(inventory.data_disks().filter(|it| is_named(&it.node, &it.serial)));
        let (_, problems) = each(&disks, |disk| {
            self.driver.delete_disk(disk).map_err(on(&disk.node))?;
            self.report(Some(&disk.node), Step::DiskDeleted, format!("deleted the data disk {}", disk.path));
            Ok(())
        });
        complete(problems)
    }

    /// Returns only after the hypervisor has confirmed that the VM is off.
    pub(super) fn stop(
        &self,
        Doomed { node, vm, .. }: &Doomed,
        is_shutting_down: bool,
    ) -> Result<(), HypervisorError> {
        let is_off_within = |timeout| {
            let poller = Poller::new(timeout, POLL_INTERVAL);
            loop {
                let is_off = self.inspect(vm).map_err(on(node))?.power == Power::Off;
                if is_off || !poller.again() {
                    return Ok::<_, HypervisorError>(is_off);
                }
            }
        };
        if is_shutting_down {
            self.report(Some(node), Step::Stopping, "waiting for the VM to shut down");
        }
        if is_off_within(if is_shutting_down { self.power_timeout } else { Duration::ZERO })? {
            return Ok(());
        }
        self.report(Some(node), Step::Stopping, "powering the VM off");
        self.driver.power_off(vm).map_err(on(node))?;
        is_off_within(self.power_timeout)?.then_some(()).ok_or_else(|| {
            HypervisorError::failed(
                format!("{node}: the VM {} is still running after its power-off", vm.name),
                "power it off in the hypervisor, and repeat the command",
            )
        })
    }

    /// A hypervisor deletes every disk that is attached to a VM, so the result is checked.
    pub(super) fn detach(&self, Doomed { node, vm, .. }: &Doomed) -> Result<(), HypervisorError> {
        self.driver.detach_disks(vm).map_err(on(node))?;
        let details = self.inspect(vm).map_err(on(node))?;
        let cause = match details.disks.iter().find(|it| it.kind != DiskKind::System) {
            Some(disk) => format!("the disk {} is still attached", disk.path),
            None if details.power != Power::Off => "it has been powered on again".into(),
            None => return Ok(()),
        };
        Err(HypervisorError::failed(
            format!("{node}: the VM {} was not deleted, because {cause}", vm.name),
            "check what else manages this VM, such as a CSI driver or vSphere HA, and repeat the command",
        ))
    }

    pub(super) fn destroy(&self, Doomed { node, vm, .. }: &Doomed) -> Result<(), HypervisorError> {
        self.driver.destroy(vm).map_err(on(node))?;
        self.report(Some(node), Step::Deleted, format!("deleted the VM {}", vm.name));
        Ok(())
    }
}
