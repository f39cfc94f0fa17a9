//! Predicts the failures of a change: placement, names, capacity, the image and privileges.

use std::collections::{BTreeMap, BTreeSet};

use super::collect::{Reference, collect};
use super::govc::{Result, variable};
use super::machine::{Machine, temporary_name};
use super::session::Vsphere;
use super::template::{self, TEMPLATE_VARIABLE, Template};
use crate::hypervisor::driver::{Change, NewVm};
use crate::hypervisor::error::Problem;

const MAX_NAME_BYTES: usize = 80;
/// What a thin system disk uses soon after the first boot. A VM also has a swap file of the size of its memory.
const INITIAL_DISK_MIB: u64 = 4096;

const RECONFIGURE: [&str; 1] = ["VirtualMachine.Config.AdvancedConfig"];
const CREATE: [&str; 10] = [
    "VirtualMachine.Config.AddNewDisk",
    "VirtualMachine.Config.AdvancedConfig",
    "VirtualMachine.Config.Annotation",
    "VirtualMachine.Config.CPUCount",
    "VirtualMachine.Config.DiskExtend",
    "VirtualMachine.Config.EditDevice",
    "VirtualMachine.Config.Memory",
    "VirtualMachine.Config.Rename",
    "VirtualMachine.Config.Settings",
    "VirtualMachine.Interact.PowerOn",
];
const CLONE: [&str; 2] =
    ["VirtualMachine.Inventory.CreateFromExisting", "VirtualMachine.Provisioning.DeployTemplate"];
const DESTROY: [&str; 3] = [
    "VirtualMachine.Config.RemoveDisk",
    "VirtualMachine.Interact.PowerOff",
    "VirtualMachine.Inventory.Delete",
];

#[derive(Default)]
struct Needs {
    problems: Vec<Problem>,
    privileges: BTreeMap<Reference, BTreeSet<&'static str>>,
    mib: BTreeMap<Reference, u64>,
}

impl Needs {
    fn add(&mut self, object: &Reference, privileges: &[&'static str]) {
        self.privileges.entry(object.clone()).or_default().extend(privileges);
    }

    fn keep<T>(&mut self, result: std::result::Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }
}

impl Vsphere<'_> {
    pub(super) fn problems(&self, change: &Change<'_>) -> Result<Vec<Problem>> {
        let (mut needs, machines) = (Needs::default(), self.machines()?);
        let new = Vec::from_iter(
            change.create.iter().filter(|it| it.existing.as_ref().is_none_or(|it| !it.is_finished)),
        );
        if !new.is_empty() {
            let imports = self.check_image(change, &machines, &mut needs);
            for (index, vm) in new.iter().enumerate() {
                self.check_vm(vm, change, imports && (index == 0 || self.inventory.is_esxi), &mut needs);
            }
        }
        for (vms, privileges) in [(change.destroy, &DESTROY[..]), (change.reconfigure, &RECONFIGURE)] {
            for machine in machines.iter().filter(|it| vms.iter().any(|vm| vm.handle == it.vm.handle)) {
                needs.add(&machine.reference, privileges);
            }
        }
        for (datastore, mib) in &needs.mib {
            let free = self.inventory.get(datastore).and_then(|it| it.get("summary")["freeSpace"].as_u64());
            if let Some(free) = free.filter(|free| free >> 20 < *mib) {
                let (name, needed) = (self.inventory.name(datastore), mib.div_ceil(1024));
                needs.problems.push(Problem::new(
                    format!(
                        "the datastore {name} has {} GiB free, and the new VMs need {needed} GiB to start",
                        free >> 30
                    ),
                    "free space on it, or set `datastore` for some nodes",
                ));
            }
        }
        let mut problems = Vec::new();
        for problem in needs.problems.into_iter().chain(self.missing_privileges(&needs.privileges)?) {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        Ok(problems)
    }

    /// Returns whether the OVA will be uploaded.
    fn check_image(&self, change: &Change<'_>, machines: &[Machine], needs: &mut Needs) -> bool {
        let (Some(folder), Some(image)) = (needs.keep(self.inventory.folder(self.cluster)), change.image)
        else {
            return false;
        };
        needs.add(&folder, &CREATE);
        if self.inventory.is_esxi {
            needs.problems.extend(variable(TEMPLATE_VARIABLE).map(|_| {
                Problem::new("a standalone ESXi host cannot clone VMs", format!("unset {TEMPLATE_VARIABLE}"))
            }));
            needs.keep(template::version(&image.path));
            return true;
        }
        needs.add(&folder, &CLONE);
        let template = needs.keep(template::find(&self.inventory, machines, &folder, &image.path));
        let is_missing = matches!(template, Some(Template::Missing(_)));
        if is_missing {
            needs.add(&folder, &["VApp.Import", "VirtualMachine.Provisioning.MarkAsTemplate"]);
        }
        is_missing
    }

    fn check_vm(&self, new: &NewVm<'_>, change: &Change<'_>, imports: bool, needs: &mut Needs) {
        let node = &new.node.name;
        if new.spec.name.len().max(temporary_name(&new.cluster, node.as_str()).len()) > MAX_NAME_BYTES {
            needs.problems.push(Problem::new(
                format!("the VM name for {node} would exceed vSphere's limit of {MAX_NAME_BYTES} characters"),
                "shorten the name of the node",
            ));
        }
        for nic in &new.spec.nics {
            if let Some(network) = needs.keep(self.inventory.network(nic.link.as_deref())) {
                needs.add(&network, &["Network.Assign"]);
            }
        }
        let placement = match self.inventory.placement(self.cluster, new.node) {
            Ok(placement) => placement,
            Err(problems) => return needs.problems.extend(problems),
        };
        needs.add(&placement.pool, &["Resource.AssignVMToPool"]);
        needs.add(&placement.datastore, &["Datastore.AllocateSpace"]);
        if imports {
            needs.add(&placement.pool, &["VApp.Import"]);
        }
        if let Ok(folder) = self.inventory.folder(self.cluster) {
            if !new.spec.disks.is_empty() {
                needs.add(&placement.datastore, &["Datastore.Browse", "Datastore.FileManagement"]);
                needs.add(&folder, &["VirtualMachine.Config.AddExistingDisk"]);
            }
            if new.spec.nics.len() > 1 {
                needs.add(&folder, &["VirtualMachine.Config.AddRemoveDevice"]);
            }
        }
        if self.hosts_for(new, &placement).is_empty() {
            let paths = Vec::from_iter(new.data_disks.iter().map(|it| it.path.as_str())).join(", ");
            needs.problems.push(Problem::new(
                format!("no host for {node} reaches its data disks: {paths}"),
                "change the node's `resource_pool`, or move the disks to the same directory of its datastore",
            ));
        }
        if !change.destroy.iter().any(|it| it.name == new.spec.name) {
            *needs.mib.entry(placement.datastore).or_default() +=
                INITIAL_DISK_MIB + u64::from(new.spec.size.memory_mb);
        }
    }

    /// Compares the privileges with those of the user's roles on each object. A role that the user may not read is
    /// assumed to suffice.
    fn missing_privileges(
        &self,
        needed: &BTreeMap<Reference, BTreeSet<&'static str>>,
    ) -> Result<Vec<Problem>> {
        let Some(manager) = self.inventory.authorization.as_ref().filter(|_| !needed.is_empty()) else {
            return Ok(Vec::new());
        };
        let roots = Vec::from_iter(needed.keys().chain([manager]).cloned());
        let properties =
            [("AuthorizationManager", &["roleList"][..]), ("ManagedEntity", &["name", "effectiveRole"])];
        let objects = collect(&self.govc, &roots, &[], &properties)?;
        let roles = objects[manager].list("roleList");
        let missing = |(reference, privileges): (&Reference, &BTreeSet<&str>)| {
            let own = objects[reference].list("effectiveRole").iter();
            let own: Vec<_> =
                own.map(|id| roles.iter().find(|it| it["roleId"] == *id)).collect::<Option<_>>()?;
            let granted = Vec::from_iter(own.iter().filter_map(|it| it["privilege"].as_array()).flatten());
            let missing =
                Vec::from_iter(privileges.iter().copied().filter(|it| !granted.iter().any(|own| own == it)));
            (!own.is_empty() && !missing.is_empty()).then(|| {
                let path = self.inventory.get(reference).map(|_| self.inventory.path(reference));
                let object = path.unwrap_or_else(|| objects[reference].text("name").into());
                Problem::new(
                    format!("the user lacks these privileges on {object}: {}", missing.join(", ")),
                    "grant the user the privileges that docs/vsphere.md lists",
                )
            })
        };
        Ok(needed.iter().filter_map(missing).collect())
    }
}
