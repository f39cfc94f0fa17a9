//! Data disks. They are kept outside the VM's directory, in one directory on each datastore.

use super::collect::Reference;
use super::govc::{Govc, Result};
use super::inventory::Inventory;
use super::machine::{Disk, Machine};
use crate::hypervisor::disk_name::DiskName;
use crate::hypervisor::error::{HypervisorError, Problem};
use crate::hypervisor::parallel;
use crate::hypervisor::tool::COPY_TIMEOUT;
use crate::hypervisor::vm::{DataDisk, DiskKind};
use crate::project::cluster_file::Cluster;
use crate::project::seeds::hypervisor::{VmDisk, VmSpec};

const DIRECTORY: &str = "kindling-data";
const EXTENSION: &str = "vmdk";

pub struct DataDisks<'a> {
    pub govc: &'a Govc,
    pub inventory: &'a Inventory,
    pub cluster: &'a Cluster,
}

/// Splits `[DATASTORE] PATH`.
pub fn split(path: &str) -> (&str, &str) {
    let (datastore, file) = path.trim_start_matches('[').split_once(']').unwrap_or(("", path));
    (datastore, file.trim_start())
}

fn file_name(path: &str) -> &str {
    split(path).1.rsplit('/').next().unwrap_or_default()
}

impl DataDisks<'_> {
    /// Searches all datastores, because the cluster file may no longer name the one that has a node's disks. A datastore
    /// that cannot be read is a gap if the file puts data disks on it, or if the cause may be temporary.
    pub fn list(&self) -> (Vec<DataDisk>, Vec<Problem>) {
        let with_disks =
            self.cluster.nodes.iter().filter(|it| it.disks.iter().any(|it| it.to_create().is_some()));
        let mut needed =
            Vec::from_iter(with_disks.filter_map(|it| self.inventory.datastore(self.cluster, it).ok()));
        needed.dedup();
        let datastores = Vec::from_iter(
            self.inventory
                .all(&["Datastore"])
                .filter(|it| self.inventory.is_accessible(it) || needed.contains(it)),
        );
        let (mut disks, mut gaps) = (Vec::new(), Vec::new());
        for (datastore, files) in
            datastores.iter().zip(parallel::map(&datastores, |it| self.files(self.inventory.name(it))))
        {
            let name = self.inventory.name(datastore);
            let disk = |file: String| {
                let DiskName { cluster, node, serial } = DiskName::parse(&file, EXTENSION)?;
                Some(DataDisk {
                    cluster,
                    node,
                    serial,
                    path: format!("[{name}] {DIRECTORY}/{file}"),
                    host: None,
                })
            };
            match files {
                Ok(files) => disks.extend(files.unwrap_or_default().into_iter().filter_map(disk)),
                Err(error)
                    if error.to_string().to_lowercase().contains("permission")
                        && !needed.contains(datastore) => {}
                Err(error) => gaps.extend(error.into_problems().into_iter().map(|it| {
                    Problem::new(format!("cannot list the data disks on {name}: {}", it.cause), it.remedy)
                })),
            }
        }
        (disks, gaps)
    }

    fn entries(&self, datastore: &str, directory: &str) -> Result<Vec<String>> {
        let output = self.govc.query(&["datastore.ls", "-json", "-ds", datastore, "--", directory], "")?;
        let files = output.iter().filter_map(|it| it[0]["file"].as_array()).flatten();
        Ok(files.filter_map(|it| Some(it["path"].as_str()?.to_owned())).collect())
    }

    /// Returns `None` if the datastore has no directory for data disks. A failed call never counts as that.
    fn files(&self, datastore: &str) -> Result<Option<Vec<String>>> {
        let exists = self.entries(datastore, "")?.iter().any(|it| it == DIRECTORY);
        exists.then(|| self.entries(datastore, DIRECTORY)).transpose()
    }

    /// Creates the directory if it is missing, and returns its files.
    fn prepare(&self, datastore: &Reference) -> Result<Vec<String>> {
        let name = self.inventory.name(datastore);
        if let Some(files) = self.files(name)? {
            return Ok(files);
        }
        // On these datastores, a top-level directory is a namespace object.
        let kind = self.inventory.get(datastore).and_then(|it| it.get("summary")["type"].as_str());
        let flag = if matches!(kind, Some("vsan" | "VVOL")) { "-namespace" } else { "-p" };
        let created = self.govc.change(&["datastore.mkdir", "-ds", name, flag, DIRECTORY]);
        // Another VM's thread may have been faster.
        created.map(|()| Vec::new()).or_else(|error| self.files(name)?.ok_or(error))
    }

    /// Creates the disk unless it exists, and returns its path.
    pub fn create(&self, datastore: &Reference, name: &DiskName, disk: &VmDisk) -> Result<String> {
        let (files, datastore) = (self.prepare(datastore)?, self.inventory.name(datastore));
        let (file, temporary) = (name.file(EXTENSION), name.file("new.vmdk"));
        let (path, temporary_path) = (format!("{DIRECTORY}/{file}"), format!("{DIRECTORY}/{temporary}"));
        if !files.contains(&file) {
            if files.contains(&temporary) {
                self.govc.change(&["datastore.rm", "-ds", datastore, &temporary_path])?;
            }
            // The node finds the disk by its UUID, which a second request sets. Only then does the disk get its name.
            let (size, uuid) = (format!("{}G", disk.size_gb), spaced(&disk.vsphere_uuid));
            let create =
                ["datastore.disk.create", "-ds", datastore, "-size", &size, "-uuid", &uuid, &temporary_path];
            self.govc.run(&create, b"", COPY_TIMEOUT)?;
            self.govc.change(&["datastore.mv", "-ds", datastore, &temporary_path, &path])?;
        }
        Ok(format!("[{datastore}] {path}"))
    }

    pub fn delete(&self, disk: &DataDisk) -> Result<()> {
        let (datastore, path) = split(&disk.path);
        self.govc.change(&["datastore.rm", "-f", "-ds", datastore, path])
    }

    pub fn kind(&self, machine: &Machine, disk: &Disk) -> DiskKind {
        let vm = &machine.vm;
        let node = vm.mark.as_ref().map(|it| &it.node).or(vm.script_label.as_ref().map(|(_, node)| node));
        let file = file_name(&disk.path);
        if let Some(name) = DiskName::parse(file, EXTENSION) {
            let is_own =
                vm.mark.as_ref().is_some_and(|it| it.cluster == name.cluster && it.node == name.node);
            return if is_own { DiskKind::Data { serial: name.serial } } else { DiskKind::Foreign };
        }
        // Storage vMotion renames a disk, but keeps its UUID.
        let declared =
            node.and_then(|it| self.cluster.node(it)).map(|it| VmSpec::of(self.cluster, it, None).disks);
        let by_uuid =
            declared.into_iter().flatten().find(|it| it.vsphere_uuid == disk.uuid).map(|it| it.serial);
        let of_script = file.strip_prefix("data_").and_then(|it| it.strip_suffix(".vmdk"));
        match by_uuid.or(of_script.filter(|_| vm.script_label.is_some()).map(str::to_owned)) {
            Some(serial) => DiskKind::Data { serial },
            None if disk.is_system => DiskKind::System,
            None => DiskKind::Foreign,
        }
    }

    /// Moves a data disk that a script or Storage vMotion has put elsewhere into the directory. The disk must still be
    /// attached, so that an interrupted run finds it again.
    pub fn move_in(&self, disk: &Disk, name: &DiskName) -> Result<()> {
        let ((datastore, source), file) = (split(&disk.path), name.file(EXTENSION));
        if file_name(&disk.path) == file {
            return Ok(());
        }
        let refusal = |cause: String| {
            HypervisorError::failed(
                format!("cannot move the data disk {}: {cause}", disk.path),
                "check both in the vSphere Client, and run the command again",
            )
        };
        let reference = self.inventory.datastore_named(datastore);
        let reference = reference.ok_or_else(|| refusal(format!("the user may not read {datastore}")))?;
        if !self.prepare(reference)?.contains(&file) {
            return self.govc.change(&[
                "datastore.mv",
                "-ds",
                datastore,
                source,
                &format!("{DIRECTORY}/{file}"),
            ]);
        }
        let (directory, source_file) = source.rsplit_once('/').unwrap_or(("", source));
        if self.entries(datastore, directory)?.iter().any(|it| it == source_file) {
            return Err(refusal(format!("{DIRECTORY}/{file} exists too")));
        }
        Ok(())
    }
}

/// Formats a UUID as `60 00 C2 9x xx xx xx xx-xx xx xx xx xx xx xx xx`.
fn spaced(uuid: &str) -> String {
    let bytes = Vec::from_iter((0..uuid.len()).step_by(2).map(|at| &uuid[at..at + 2]));
    format!("{}-{}", bytes[..8].join(" "), bytes[8..].join(" ")).replacen("c2", "C2", 1)
}
