//! Predicts the failures of a change: the host's abilities, networks, capacity, leftover disks and the image.

use super::create::{leftover, reachable};
use super::hosts::Libvirt;
use super::image;
use super::virsh::{Result, Virsh};
use crate::hypervisor::driver::{Change, NewVm};
use crate::hypervisor::error::Problem;
use crate::hypervisor::parallel;
use crate::project::cluster_file::placement::Link;

/// What an overlay uses soon after the first boot.
const INITIAL_DISK_BYTES: u64 = 1 << 30;

impl Libvirt<'_> {
    pub(super) fn problems(&self, change: &Change<'_>) -> Vec<Problem> {
        let new = Vec::from_iter(
            change.create.iter().filter(|it| it.existing.as_ref().is_none_or(|it| !it.is_finished)),
        );
        let (mut problems, mut file_bytes) = (Vec::new(), 0);
        match change.image.filter(|_| !new.is_empty()).map(|it| image::sizes(&it.path)) {
            Some(Ok((file, disk))) => {
                file_bytes = file;
                problems.extend(new.iter().filter(|it| u64::from(it.spec.size.disk_gb) << 30 < disk).map(
                    |it| {
                        Problem::new(
                            format!("the system disk of {} is smaller than the image", it.node.name),
                            format!("set `disk_gb` to at least {}", disk.div_ceil(1 << 30)),
                        )
                    },
                ));
            }
            Some(Err(problem)) => problems.push(problem),
            None => {}
        }
        let of_host = |virsh: &Virsh| {
            let vms = Vec::from_iter(new.iter().copied().filter(|it| it.node.place.host == virsh.name));
            if vms.is_empty() {
                return Vec::new();
            }
            let results = [self.check_host(virsh, &vms), self.check_storage(virsh, &vms, change, file_bytes)];
            results.into_iter().flat_map(|it| it.unwrap_or_else(|error| error.into_problems())).collect()
        };
        problems.extend(parallel::map(&self.hosts, of_host).into_iter().flatten());
        problems.dedup();
        problems
    }

    fn check_host(&self, virsh: &Virsh, vms: &[&NewVm<'_>]) -> Result<Vec<Problem>> {
        let (host, mut problems) = (virsh.label(), Vec::new());
        let outputs = virsh.query(&["capabilities", "net-list --name"].map(String::from))?;
        let capabilities = virsh.xml(&outputs[0])?;
        let accelerator = if self.settings.emulate { "qemu" } else { "kvm" };
        let x86 =
            capabilities.all("guest/arch").into_iter().filter(|it| it.attribute("name") == Some("x86_64"));
        if x86.flat_map(|it| it.all("domain")).any(|it| it.attribute("type") == Some(accelerator)) {
            let query = format!("domcapabilities --virttype {accelerator} --arch x86_64 --machine q35");
            if virsh.xml(&virsh.query(&[query])?[0])?.all("os/loader/value").is_empty() {
                problems.push(Problem::new(
                    format!("{host} has no UEFI firmware"),
                    "install it on that host (Debian: ovmf; Fedora: edk2-ovmf)",
                ));
            }
        } else {
            problems.push(Problem::new(
                format!("{host} cannot run x86_64 domains of type {accelerator}"),
                "install QEMU and enable KVM on that host. For a test without KVM, set `emulate = true` in [libvirt]",
            ));
        }
        let cells = capabilities.all("host/topology/cells/cell");
        let mib = cells.iter().filter_map(|it| it.text_of("memory").parse::<u64>().ok()).sum::<u64>() >> 10;
        problems.extend(vms.iter().filter(|it| mib > 0 && u64::from(it.spec.size.memory_mb) > mib).map(
            |it| {
                Problem::new(
                    format!(
                        "{} needs {} MiB of memory, and {host} has {mib}",
                        it.node.name, it.spec.size.memory_mb
                    ),
                    "lower the node's `memory_mb`, or set its `host`",
                )
            },
        ));
        if matches!(self.settings.link, Link::Network(_)) {
            let mut links =
                Vec::from_iter(vms.iter().flat_map(|it| &it.spec.nics).filter_map(|it| it.link.as_ref()));
            links.sort();
            links.dedup();
            problems.extend(
                links.iter().filter(|link| outputs[1].lines().all(|it| it.trim() != **link)).map(|link| {
                    Problem::new(
                        format!("{host} has no active network {link}"),
                        "start it with `virsh net-start`, or set `network` or `bridge` in [libvirt]",
                    )
                }),
            );
        }
        Ok(problems)
    }

    fn check_storage(
        &self,
        virsh: &Virsh,
        vms: &[&NewVm<'_>],
        change: &Change<'_>,
        image_bytes: u64,
    ) -> Result<Vec<Problem>> {
        let (host, pools, mut problems) = (virsh.label(), virsh.pools()?, Vec::new());
        for new in vms {
            let is_needed = |serial: &str| new.spec.disks.iter().any(|it| it.serial == serial);
            let is_here = |serial: &str| {
                reachable(virsh, new, serial).is_some_and(|disk| {
                    pools.iter().any(|pool| pool.volumes.iter().any(|volume| pool.path(volume) == disk.path))
                })
            };
            problems.extend(
                new.data_disks.iter().filter(|it| is_needed(&it.serial) && !is_here(&it.serial)).map(|it| {
                    Problem::new(
                        format!("the data disk {} of {} is not on {host}", it.path, new.node.name),
                        "move the file to that host, or change the node's `host` back",
                    )
                }),
            );
        }
        let Some(pool) = pools.iter().find(|it| it.directory == self.settings.folder) else {
            return Ok(problems);
        };
        if !pool.is_active {
            return Ok([problems, pool.inactive(virsh).into_problems()].concat());
        }
        let is_replaced = |new: &NewVm<'_>| {
            let old = change.destroy.iter().chain(&new.existing);
            old.filter_map(|it| it.mark.as_ref()).any(|it| it.node == new.node.name.as_str())
        };
        let added = Vec::from_iter(vms.iter().filter(|it| !is_replaced(it)));
        problems.extend(added.iter().filter_map(|new| leftover(virsh, pool, new)));
        let needed = image_bytes + added.len() as u64 * INITIAL_DISK_BYTES;
        if pool.free_bytes < needed {
            let (free, needed) = (pool.free_bytes >> 30, needed.div_ceil(1 << 30));
            problems.push(Problem::new(
                format!(
                    "{} on {host} has {free} GiB free, and the new VMs need {needed} GiB to start",
                    pool.directory
                ),
                "free space there, or set `folder` in [libvirt]",
            ));
        }
        Ok(problems)
    }
}
