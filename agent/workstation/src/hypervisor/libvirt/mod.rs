//! The driver for libvirt, which runs virsh and needs no other access to the hosts.
//!
//! A domain is addressed by its host and its UUID. Its mark is an element of its metadata, and its seed is a volume.

mod check;
mod create;
mod domain;
mod hosts;
mod image;
mod storage;
mod virsh;
mod xml;

use std::collections::BTreeSet;
use std::time::Duration;

use host::poll::Poller;

use super::driver::{Change, Hypervisor, Image, NewVm};
use super::error::{HypervisorError, Problem};
use super::mark::Mark;
use super::parallel;
use super::vm::{AttachedDisk, DataDisk, Details, DiskKind, Listing, Power, Vm};
use crate::project::seeds::seed::Seed;
use domain::{Domain, set_mark};
pub use hosts::Libvirt;
use storage::{marker, split};
use virsh::{Result, Virsh, command};

/// The time that a guest has to release the seed disk.
const UNPLUG_TIMEOUT: Duration = Duration::from_secs(60);

impl Hypervisor for Libvirt<'_> {
    fn list(&self) -> Result<Listing> {
        let mut all = Listing::default();
        for result in parallel::map(&self.hosts, |virsh| self.list_host(virsh)) {
            match result {
                Ok(listing) => merge(&mut all, listing),
                Err(error) if self.hosts.len() == 1 => return Err(error),
                Err(error) => all.gaps.extend(error.into_problems()),
            }
        }
        Ok(all)
    }

    fn inspect(&self, vm: &Vm) -> Result<Details> {
        let virsh = self.host_of(vm);
        let (Domain { vm, macs, disks }, _) = virsh.domain(&vm.uuid)?;
        let snapshots = virsh.query(&[command("snapshot-list --name", &[&vm.uuid])])?;
        let disks = disks.into_iter().map(|it| AttachedDisk { path: it.path, kind: it.kind }).collect();
        Ok(Details { power: vm.power, macs, disks, has_snapshots: !snapshots[0].is_empty() })
    }

    fn check(&self, change: &Change<'_>) -> Result<Vec<Problem>> {
        Ok(self.problems(change))
    }

    fn import(&self, image: &Image, vms: &[NewVm<'_>]) -> Result<()> {
        let new =
            Vec::from_iter(vms.iter().filter(|it| it.existing.as_ref().is_none_or(|it| !it.is_finished)));
        let Some(first) = new.first() else { return Ok(()) };
        let volume = self.image_volume(image, &first.cluster)?;
        // One host at a time, because hosts may share the directory.
        let mut hosts =
            self.hosts.iter().filter(|virsh| new.iter().any(|it| it.node.place.host == virsh.name));
        hosts.try_for_each(|virsh| {
            virsh.refreshed_pools(&self.settings.folder)?;
            virsh.with_pool(&self.settings.folder, |pool| image::upload(virsh, pool, &image.path, volume))
        })
    }

    fn create(&self, new: &NewVm<'_>, image: &Image, seed: &Seed) -> Result<Vm> {
        match new.existing.as_ref().map(|it| self.read_stopped(it)).transpose()? {
            Some(domain) if domain.vm.is_finished => return self.replace_seed(domain, seed),
            Some(unfinished) => self.destroy(&unfinished.vm)?,
            None => {}
        }
        self.build(new, image, seed)
    }

    fn mark(&self, vm: &Vm, mark: &Mark) -> Result<()> {
        let virsh = self.host_of(vm);
        let (domain, _) = virsh.domain(&vm.uuid)?;
        self.mark_script_disks(&domain, &mark.cluster)?;
        virsh.change(&[command("autostart", &[&vm.uuid])])?;
        virsh.change(&[set_mark(&domain.vm, mark, true)])
    }

    /// libvirt has no scheduler, so only the cluster file separates VMs. With one host, there is nothing to advise.
    fn keep_apart(&self, _group: &str, vms: &[Vm]) -> Result<Option<String>> {
        let used = BTreeSet::from_iter(vms.iter().map(|it| &it.host)).len();
        Ok((used < vms.len() && self.hosts.len() > 1).then(|| {
            format!("{} VMs run on {used} of the libvirt hosts; give each node its own `host`", vms.len())
        }))
    }

    fn power_on(&self, vm: &Vm) -> Result<()> {
        self.power(vm, Power::On, "start")
    }

    fn power_off(&self, vm: &Vm) -> Result<()> {
        self.power(vm, Power::Off, "destroy")
    }

    fn remove_seed(&self, vm: &Vm) -> Result<()> {
        let virsh = self.host_of(vm);
        let (live, stored) = virsh.domain(&vm.uuid)?;
        let Some(path) = live.seed_path().or(stored.seed_path()) else { return Ok(()) };
        // A script's directory gets its pool first, so that the seed is still listed after it has been detached.
        virsh.with_pool(split(&path).0, |_| Ok(()))?;
        let detach = |domain: &Domain, scope| match domain.disks.iter().find(|it| it.is_seed) {
            Some(disk) => virsh.change(&[command("detach-disk", &[&vm.uuid, &disk.target, scope])]),
            None => Ok(()),
        };
        detach(&stored, "--config")?;
        if live.vm.power == Power::On {
            // virsh reports success before the guest has released the disk, and an error if it has been asked before.
            let result = detach(&live, "--live");
            let poller = Poller::new(UNPLUG_TIMEOUT, Duration::from_secs(1));
            while virsh.domain(&vm.uuid)?.0.vm.has_seed {
                if !poller.again() {
                    return result.and(Err(HypervisorError::failed(
                        format!(
                            "{} has not released its seed disk within {} s",
                            vm.name,
                            UNPLUG_TIMEOUT.as_secs()
                        ),
                        "run the command again when the node has booted",
                    )));
                }
            }
        }
        virsh.delete_file(&path, true)
    }

    fn detach_disks(&self, vm: &Vm) -> Result<()> {
        let domain = self.read_stopped(vm)?;
        if let Some(mark) = &domain.vm.mark {
            self.mark_script_disks(&domain, &mark.cluster)?;
        }
        let others = domain.disks.iter().filter(|it| it.kind != DiskKind::System);
        let commands =
            Vec::from_iter(others.map(|it| command("detach-disk --config", &[&vm.uuid, &it.target])));
        if commands.is_empty() { Ok(()) } else { self.host_of(vm).change(&commands) }
    }

    /// Deletes the volumes by name, because `undefine --remove-all-storage` would delete every attached disk.
    fn destroy(&self, vm: &Vm) -> Result<()> {
        let virsh = self.host_of(vm);
        if !virsh.uuids()?.contains(&vm.uuid) {
            return Ok(());
        }
        let domain = self.read_stopped(vm)?;
        // After an interruption, nothing may start a domain that has lost its disk.
        let unfinished = domain.vm.mark.as_ref().map(|mark| set_mark(&domain.vm, mark, false));
        virsh.change(&Vec::from_iter(
            unfinished.into_iter().chain([command("autostart --disable", &[&vm.uuid])]),
        ))?;
        if let Some(path) = domain.seed_path() {
            virsh.delete_file(&path, true)?;
        }
        if let Some(disk) = domain.system_disk() {
            virsh.delete_file(&disk.path, false)?;
        }
        virsh.change(&[command("undefine --nvram --managed-save", &[&vm.uuid])])
    }

    fn delete_disk(&self, disk: &DataDisk) -> Result<()> {
        // A disk without a host is on the default host, or in a shared pool.
        for virsh in self.hosts.iter().filter(|it| disk.host.is_none() || it.name == disk.host) {
            let pools = virsh.refreshed_pools(split(&disk.path).0)?;
            if pools
                .iter()
                .any(|it| it.data_disks(self.cluster.name.as_str(), virsh.name.as_ref()).contains(disk))
            {
                virsh.delete_file(&disk.path, false)?;
                virsh.delete_file(&marker(&disk.path, &disk.cluster), false)?;
            }
        }
        Ok(())
    }
}

impl Libvirt<'_> {
    fn list_host(&self, virsh: &Virsh) -> Result<Listing> {
        let (domains, pools) = (virsh.domains()?, virsh.refreshed_pools(&self.settings.folder)?);
        let is_in_pool =
            |path: &&str| pools.iter().any(|it| it.directory == split(path).0 && it.has(split(path).1));
        let marked = domains.iter().filter(|it| it.vm.mark.is_some());
        let paths =
            Vec::from_iter(marked.filter_map(|it| Some(it.system_disk()?.path.as_str())).filter(is_in_pool));
        let volumes = virsh.query(&Vec::from_iter(paths.iter().map(|it| command("vol-dumpxml", &[it]))))?;
        let disk_gb = |domain: &Domain| {
            let index =
                paths.iter().position(|path| domain.system_disk().is_some_and(|it| it.path == *path))?;
            let bytes: u64 = virsh.xml(&volumes[index]).ok()?.text_of("capacity").parse().ok()?;
            (bytes >> 30).try_into().ok()
        };
        let vm = |domain: &Domain| {
            let mut vm = domain.vm.clone();
            vm.has_seed |= domain.seed_is_stored(&pools);
            vm.size.disk_gb = disk_gb(domain);
            vm
        };
        let inactive = pools.iter().filter(|it| !it.is_active && it.directory == self.settings.folder);
        Ok(Listing {
            vms: domains.iter().map(vm).collect(),
            data_disks: pools
                .iter()
                .flat_map(|it| it.data_disks(self.cluster.name.as_str(), virsh.name.as_ref()))
                .collect(),
            gaps: inactive.flat_map(|it| it.inactive(virsh).into_problems()).collect(),
        })
    }

    fn power(&self, vm: &Vm, wanted: Power, verb: &str) -> Result<()> {
        let virsh = self.host_of(vm);
        if virsh.domain(&vm.uuid)?.0.vm.power == wanted {
            Ok(())
        } else {
            virsh.change(&[command(verb, &[&vm.uuid])])
        }
    }
}

/// Two connections may lead to one host, and a migrated domain may still be defined on its previous host.
fn merge(all: &mut Listing, Listing { vms, data_disks, gaps }: Listing) {
    for vm in vms {
        match all.vms.iter_mut().find(|it| it.uuid == vm.uuid) {
            Some(known) if known.power == Power::Off && vm.power == Power::On => *known = vm,
            Some(_) => {}
            None => all.vms.push(vm),
        }
    }
    let new = Vec::from_iter(data_disks.into_iter().filter(|it| !all.data_disks.contains(it)));
    all.data_disks.extend(new);
    all.gaps.extend(gaps);
}
