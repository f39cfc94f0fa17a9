//! Imports the template, and creates a VM.

use super::collect::Reference;
use super::data_disks::split;
use super::govc::Result;
use super::inventory::Placement;
use super::machine::{self, Machine, SEED_KEY, mark_setting, temporary_name};
use super::session::Vsphere;
use super::template::{self, Import, Template};
use crate::hypervisor::disk_name::DiskName;
use crate::hypervisor::driver::{Image, NewVm};
use crate::hypervisor::error::HypervisorError::{self, Failed, Incomplete};
use crate::hypervisor::mark::Mark;
use crate::hypervisor::tool::{CHANGE_TIMEOUT, COPY_TIMEOUT};
use crate::project::seeds::hypervisor::{Nic, guestinfo};
use crate::project::seeds::seed::Seed;
use model::error::Diagnostic as _;

impl Vsphere<'_> {
    /// Returns the template, and imports it beside the VM `new` if it is missing.
    pub(super) fn template(&self, image: &Image, new: &NewVm<'_>) -> Result<Reference> {
        if let Some(template) = self.template.get() {
            return Ok(template.clone());
        }
        let (folder, machines) = (self.inventory.folder(self.cluster).map_err(Failed)?, self.machines()?);
        let template =
            match template::find(&self.inventory, &machines, &folder, &image.path).map_err(Failed)? {
                Template::Exists(template) => template,
                Template::Missing(name) => {
                    // The VM exists before its disk is complete, so it gets the template's name last.
                    let temporary = format!("{name}.{}", new.cluster);
                    if let Some(left) = machine::find(&self.govc, &folder, &temporary)? {
                        self.delete(&left.to_string())?;
                    }
                    self.upload(image, &temporary, &folder, new)?;
                    let template = self.created(&folder, &temporary)?;
                    self.govc.change(&["object.rename", &template.to_string(), &name])?;
                    template
                }
            };
        Ok(self.template.get_or_init(|| template).clone())
    }

    fn upload(&self, image: &Image, name: &str, folder: &Reference, new: &NewVm<'_>) -> Result<()> {
        let placement = &self.inventory.placement(self.cluster, new.node).map_err(Incomplete)?;
        let network = &self.inventory.network(new.spec.nics[0].link.as_deref()).map_err(Failed)?;
        Import { ova: &image.path, name, folder, placement, network }.run(&self.govc, &self.inventory)
    }

    fn created(&self, folder: &Reference, name: &str) -> Result<Reference> {
        machine::find(&self.govc, folder, name)?.ok_or_else(|| {
            HypervisorError::failed(format!("{name} is missing after its creation"), "run the command again")
        })
    }

    /// Creates the VM with its devices, under its temporary name.
    pub(super) fn build(&self, new: &NewVm<'_>, image: &Image) -> Result<Machine> {
        let folder = self.inventory.folder(self.cluster).map_err(Failed)?;
        let placement = self.inventory.placement(self.cluster, new.node).map_err(Incomplete)?;
        let name = temporary_name(&new.cluster, new.node.name.as_str());
        if self.inventory.is_esxi {
            self.upload(image, &name, &folder, new)?;
        } else {
            self.clone_template(&self.template(image, new)?, &name, &folder, &placement, new)?;
        }
        let machine = self.read(&self.created(&folder, &name)?.to_string())?;
        self.grow_system_disk(&machine, new.spec.size.disk_gb)?;
        self.connect_adapters(&machine, &new.spec.nics)?;
        for disk in &new.spec.disks {
            let name = DiskName::new(&new.cluster, new.node.name.as_str(), &disk.serial);
            let path = match new.data_disks.iter().find(|it| it.serial == disk.serial) {
                Some(existing) => existing.path.clone(),
                None => self.data_disks().create(&placement.datastore, &name, disk)?,
            };
            let ((datastore, file), vm) = (split(&path), &machine.vm.handle);
            self.govc.change(&[
                "vm.disk.attach",
                "-vm",
                vm,
                "-link=false",
                "-ds",
                datastore,
                "-disk",
                file,
            ])?;
        }
        Ok(machine)
    }

    fn clone_template(
        &self,
        template: &Reference,
        name: &str,
        folder: &Reference,
        placement: &Placement,
        new: &NewVm<'_>,
    ) -> Result<()> {
        // `-host` makes govc ignore the pool, but a vSphere cluster without DRS has only one.
        let (flag, target) = if self.inventory.needs_host(&placement.pool) {
            let position = self.cluster.with_role(new.node.role).position(|it| it.name == new.node.name);
            let hosts = self.hosts_for(new, placement);
            (
                "-host",
                hosts.get(position.unwrap_or(0) % hosts.len().max(1)).copied().unwrap_or(&placement.hosts[0]),
            )
        } else {
            ("-pool", &placement.pool)
        };
        let primary = &new.spec.nics[0];
        #[rustfmt::skip]
        let arguments = [
            "vm.clone", "-on=false", "-vm", &template.to_string(),
            "-folder", &folder.to_string(),
            "-ds", self.inventory.name(&placement.datastore),
            flag, &target.to_string(),
            "-net", &self.network_of(primary)?,
            "-net.address", &primary.mac.to_string(),
            name,
        ];
        self.govc.run(&arguments, b"", COPY_TIMEOUT).map(drop)
    }

    /// Returns the hosts of the placement that also reach the node's existing data disks.
    pub(super) fn hosts_for<'p>(&self, new: &NewVm<'_>, placement: &'p Placement) -> Vec<&'p Reference> {
        let used =
            new.data_disks.iter().filter(|disk| new.spec.disks.iter().any(|it| it.serial == disk.serial));
        let datastores = Vec::from_iter(used.map(|it| self.inventory.datastore_named(split(&it.path).0)));
        let reaches_all = |host: &&Reference| {
            datastores.iter().all(|it| it.is_some_and(|datastore| self.inventory.reaches(host, datastore)))
        };
        placement.hosts.iter().filter(reaches_all).collect()
    }

    fn network_of(&self, nic: &Nic) -> Result<String> {
        Ok(self.inventory.path(&self.inventory.network(nic.link.as_deref()).map_err(Failed)?))
    }

    fn grow_system_disk(&self, machine: &Machine, gib: u32) -> Result<()> {
        let disk = machine.disks.iter().find(|it| it.is_system).ok_or_else(|| {
            HypervisorError::failed(
                "the template has no disk at SCSI 0:0",
                "use a template of Kindling's OVA",
            )
        })?;
        if disk.bytes >= u64::from(gib) << 30 {
            return Ok(());
        }
        let (key, size) = (disk.key.to_string(), format!("{gib}G"));
        self.govc.change(&["vm.disk.change", "-vm", &machine.vm.handle, "-disk.key", &key, "-size", &size])
    }

    /// The seed finds each interface by its MAC address, which vCenter may ignore in a clone request.
    fn connect_adapters(&self, machine: &Machine, nics: &[Nic]) -> Result<()> {
        let vm = &machine.vm.handle;
        let lacks =
            |machine: &Machine, nic: &Nic| machine.adapters.iter().all(|it| it.mac != nic.mac.to_string());
        let missing = Vec::from_iter(nics.iter().enumerate().filter(|(_, nic)| lacks(machine, nic)));
        for (index, nic) in &missing {
            let (network, mac) = (self.network_of(nic)?, nic.mac.to_string());
            let (verb, last) = match machine.adapters.first().filter(|_| *index == 0) {
                Some(adapter) => ("vm.network.change", adapter.device.as_str()),
                None => ("vm.network.add", "-net.adapter=vmxnet3"),
            };
            self.govc.change(&[verb, "-vm", vm, "-net", &network, "-net.address", &mac, last])?;
        }
        if missing.is_empty() {
            return Ok(());
        }
        let machine = self.read(vm)?;
        nics.iter().find(|nic| lacks(&machine, nic)).map_or(Ok(()), |nic| {
            Err(HypervisorError::failed(
                format!(
                    "vSphere has not assigned the MAC address {}, so the node would have no network",
                    nic.mac
                ),
                "set the node's `mac` to an address that your vCenter allows",
            ))
        })
    }

    /// Sets the seed and, for a new VM, the size, the mark and the name. One task does that, so a finished VM has all.
    pub(super) fn finish(&self, machine: &Machine, new: &NewVm<'_>, seed: &Seed) -> Result<()> {
        let values = guestinfo(new.node, seed).map_err(|error| {
            HypervisorError::failed(error.to_string(), error.remedy().unwrap_or_default())
        })?;
        let mut flags = vec![("-vm", machine.vm.handle.clone()), ("-e", format!("{SEED_KEY}=stored"))];
        if !machine.vm.is_finished {
            let (cluster, node) = (new.cluster.clone(), new.node.name.to_string());
            flags.extend([
                ("-name", new.spec.name.clone()),
                ("-c", new.spec.size.cpus.to_string()),
                ("-m", new.spec.size.memory_mb.to_string()),
                ("-annotation", format!("Node {node} of the Kindling cluster {}", self.cluster.name)),
                ("-e", mark_setting(&Mark { cluster, node, uuid: machine.vm.uuid.clone() })),
                ("-e", "disk.EnableUUID=TRUE".into()),
            ]);
            // ESXi rejects a MAC address outside VMware's range unless this check is disabled.
            let is_vmware =
                |nic: &Nic| ("00:50:56:00".."00:50:56:40").contains(&nic.mac.to_string().as_str());
            let others = new.spec.nics.iter().enumerate().filter(|(_, nic)| !is_vmware(nic));
            flags.extend(others.map(|(n, _)| ("-e", format!("ethernet{n}.checkMACAddress=FALSE"))));
        }
        // The metadata has no secrets, and is small enough for an argument.
        let mut user_data = String::new();
        for (key, value) in values {
            if key == "guestinfo.userdata" {
                user_data = value;
                flags.push(("-f", format!("{key}=/dev/stdin")));
            } else {
                flags.push(("-e", format!("{key}={value}")));
            }
        }
        let arguments =
            ["vm.change"].into_iter().chain(flags.iter().flat_map(|(flag, value)| [*flag, value]));
        self.govc.run(&Vec::from_iter(arguments), user_data.as_bytes(), CHANGE_TIMEOUT).map(drop)
    }
}
