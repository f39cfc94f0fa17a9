//! Creates a domain. It is defined before its volumes exist, so that an interrupted run leaves nothing without a mark.

use super::domain::{self, Domain, seed_file, set_mark, system_disk_file};
use super::hosts::Libvirt;
use super::image;
use super::storage::{EXTENSION, Pool, marker, split};
use super::virsh::{Result, Virsh, command};
use crate::hypervisor::disk_name::DiskName;
use crate::hypervisor::driver::{Image, NewVm};
use crate::hypervisor::error::HypervisorError::{self, Failed};
use crate::hypervisor::error::Problem;
use crate::hypervisor::mark::{ClusterId, Mark};
use crate::hypervisor::tool::CHANGE_TIMEOUT;
use crate::hypervisor::vm::{DataDisk, DiskKind, Vm};
use crate::project::seeds::hypervisor::libvirt::{Storage, domain as domain_xml};
use crate::project::seeds::seed::Seed;

impl Libvirt<'_> {
    pub(super) fn image_volume(&self, image: &Image, cluster: &ClusterId) -> Result<&str> {
        if let Some(name) = self.image_volume.get() {
            return Ok(name);
        }
        let name = image::volume_name(&image.path, cluster).map_err(Failed)?;
        Ok(self.image_volume.get_or_init(|| name))
    }

    pub(super) fn build(&self, new: &NewVm<'_>, image: &Image, seed: &Seed) -> Result<Vm> {
        let (virsh, node) = (self.host_for(new.node), new.node.name.as_str());
        let base = self.image_volume(image, &new.cluster)?;
        let mark = Mark { cluster: new.cluster.clone(), node: node.into(), uuid: random_uuid()? };
        let (system_disk, seed_file) = (system_disk_file(&new.cluster, node), seed_file(&new.cluster, node));
        virsh.with_pool(&self.settings.folder, |pool| {
            if let Some(problem) = leftover(virsh, pool, new) {
                return Err(Failed(problem));
            }
            let mut commands = Vec::new();
            let storage = Storage {
                identity: domain::identity(&mark),
                system_disk: pool.path(&system_disk),
                seed: pool.path(&seed_file),
                data_disks: data_disks(virsh, pool, new, &mut commands)?,
            };
            let xml = domain_xml(self.cluster, new.node, &new.spec, &storage);
            virsh.run(&["define --validate /dev/stdin".into()], xml.as_bytes(), CHANGE_TIMEOUT)?;
            let overlay = pool.overlay(&system_disk, new.spec.size.disk_gb, base);
            let create = [command("vol-create", &[&pool.name, "/dev/stdin"])];
            let _lock = virsh.lock_storage();
            virsh.run(&create, overlay.as_bytes(), CHANGE_TIMEOUT)?;
            upload_seed(virsh, pool, &seed_file, seed, commands)
        })?;
        let vm = virsh.domain(&mark.uuid)?.0.vm;
        virsh.change(&[command("autostart", &[&vm.uuid])])?;
        virsh.change(&[set_mark(&vm, &mark, true)])?;
        Ok(Vm { is_finished: true, ..vm })
    }

    pub(super) fn replace_seed(&self, domain: Domain, seed: &Seed) -> Result<Vm> {
        let virsh = self.host_of(&domain.vm);
        if let Some(path) = domain.seed_path() {
            let (directory, file) = split(&path);
            virsh.with_pool(directory, |pool| {
                let _lock = virsh.lock_storage();
                upload_seed(virsh, pool, file, seed, Vec::new())
            })?;
        }
        Ok(domain.vm)
    }

    /// Records that the data disks that a script has created for this domain belong to the cluster.
    pub(super) fn mark_script_disks(&self, domain: &Domain, cluster: &ClusterId) -> Result<()> {
        let virsh = self.host_of(&domain.vm);
        for disk in domain.disks.iter().filter(|it| matches!(it.kind, DiskKind::Data { .. })) {
            let (directory, file) = split(&disk.path);
            if DiskName::parse(file, EXTENSION).is_none() {
                let marker = marker(file, cluster);
                virsh.with_pool(directory, |pool| {
                    if pool.has(&marker) { Ok(()) } else { virsh.change(&[pool.create(&marker, "0", &[])]) }
                })?;
            }
        }
        Ok(())
    }
}

/// Reports a system disk whose domain somebody has undefined. It may hold the last copy of a volume or of etcd's data.
pub fn leftover(virsh: &Virsh, pool: &Pool, new: &NewVm<'_>) -> Option<Problem> {
    let file = system_disk_file(&new.cluster, new.node.name.as_str());
    pool.has(&file).then(|| {
        Problem::new(
            format!(
                "the system disk of {} exists on {}, but its domain does not",
                new.node.name,
                virsh.label()
            ),
            format!(
                "if you no longer need the disk, run `virsh vol-delete --pool {} {file}` on that host",
                pool.name
            ),
        )
    })
}

/// Returns the node's existing disk with this serial number, if the host reaches it.
pub fn reachable<'n>(virsh: &Virsh, new: &'n NewVm<'_>, serial: &str) -> Option<&'n DataDisk> {
    new.data_disks.iter().find(|it| it.serial == serial && (it.host.is_none() || it.host == virsh.name))
}

/// Returns the path of each data disk, and adds the commands that create the missing ones.
fn data_disks(
    virsh: &Virsh,
    pool: &Pool,
    new: &NewVm<'_>,
    commands: &mut Vec<String>,
) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for disk in &new.spec.disks {
        let own = DiskName::new(&new.cluster, new.node.name.as_str(), &disk.serial).file(EXTENSION);
        let of_script = format!("{}_{}.qcow2", new.spec.name, disk.serial);
        paths.push(if let Some(existing) = reachable(virsh, new, &disk.serial) {
            existing.path.clone()
        } else if pool.has(&own) {
            pool.path(&own)
        } else if is_unclaimed(virsh, pool, &of_script)? {
            commands.push(pool.create(&marker(&of_script, &new.cluster), "0", &[]));
            pool.path(&of_script)
        } else {
            commands.push(pool.create(&own, &format!("{}G", disk.size_gb), &["--format", "qcow2"]));
            pool.path(&own)
        });
    }
    Ok(paths)
}

/// Whether a script has left this data disk for the node's replacement: it has no marker, and no domain uses it.
fn is_unclaimed(virsh: &Virsh, pool: &Pool, file: &str) -> Result<bool> {
    let is_marked =
        pool.volumes.iter().any(|it| it.rsplit_once(".kindling-").is_some_and(|(disk, _)| disk == file));
    let path = pool.path(file);
    Ok(pool.has(file)
        && !is_marked
        && virsh.domains()?.iter().flat_map(|it| &it.disks).all(|it| it.path != path))
}

/// Runs `commands`, and writes the seed into a new volume.
fn upload_seed(virsh: &Virsh, pool: &Pool, file: &str, seed: &Seed, mut commands: Vec<String>) -> Result<()> {
    let bytes = seed.disk().map_err(|error| {
        HypervisorError::failed(
            format!("cannot create the seed disk {file}: {error}"),
            "run the command again",
        )
    })?;
    if pool.has(file) {
        commands.extend(["vol-wipe", "vol-delete"].map(|verb| pool.on_volume(verb, file, &[])));
    }
    commands.push(pool.create(file, &bytes.len().to_string(), &["--format", "raw"]));
    commands.push(pool.on_volume("vol-upload", file, &["/dev/stdin"]));
    virsh.run(&commands, &bytes, CHANGE_TIMEOUT).map(drop)
}

/// Returns a version 4 UUID. The mark contains it, so libvirt cannot choose it.
fn random_uuid() -> Result<String> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| HypervisorError::failed("cannot read random bytes", "run the command again"))?;
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
    Ok([0..4, 4..6, 6..8, 8..10, 10..16].map(|range| model::digest::hex(&bytes[range])).join("-"))
}
