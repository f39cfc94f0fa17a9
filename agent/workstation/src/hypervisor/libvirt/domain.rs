//! Reads domains, and names their files.

use super::storage::{EXTENSION, Pool, parse_script_disk, split};
use super::virsh::{Result, Virsh, command};
use super::xml::Element;
use crate::hypervisor::disk_name::DiskName;
use crate::hypervisor::mark::{ClusterId, Mark};
use crate::hypervisor::vm::{DiskKind, Power, Vm};
use crate::project::cluster_file::placement::OwnSize;

const NAMESPACE: &str = "urn:kindling:mark:1";

pub struct Domain {
    /// `has_seed` covers only an attached seed.
    pub vm: Vm,
    pub macs: Vec<String>,
    pub disks: Vec<Disk>,
}

pub struct Disk {
    /// The device, such as `vdb`.
    pub target: String,
    pub path: String,
    pub kind: DiskKind,
    pub is_seed: bool,
}

pub fn system_disk_file(cluster: &ClusterId, node: &str) -> String {
    format!("kindling-{cluster}_{node}.qcow2")
}

pub fn seed_file(cluster: &ClusterId, node: &str) -> String {
    format!("kindling-{cluster}_{node}.seed.img")
}

/// Returns the elements that give a new domain its UUID and its mark.
pub fn identity(mark: &Mark) -> String {
    let (uuid, attributes) = (&mark.uuid, attributes(mark, false));
    format!(
        "  <uuid>{uuid}</uuid>\n  <metadata><k:kindling xmlns:k='{NAMESPACE}' {attributes}/></metadata>\n"
    )
}

fn attributes(Mark { cluster, node, uuid }: &Mark, is_finished: bool) -> String {
    format!("cluster='{cluster}' node='{node}' uuid='{uuid}' finished='{is_finished}'")
}

/// Returns the command that writes the mark.
pub fn set_mark(vm: &Vm, mark: &Mark, is_finished: bool) -> String {
    let element = format!("<kindling {}/>", attributes(mark, is_finished));
    let live: &[&str] = if vm.power == Power::On { &["--live"] } else { &[] };
    command("metadata", &[&[&vm.uuid, NAMESPACE, "--config", "--key", "k", "--set", &element], live].concat())
}

/// Returns the file names of the domain's system disk and seed: Kindling's, and then those of the script.
fn own_files(vm: &Vm) -> Vec<(String, String)> {
    let marked =
        vm.mark.iter().map(|it| (system_disk_file(&it.cluster, &it.node), seed_file(&it.cluster, &it.node)));
    let names = vm.script_label.iter().map(|(cluster, node)| format!("{cluster}-{node}"));
    marked.chain(names.map(|it| (format!("{it}.qcow2"), format!("{it}-seed.img")))).collect()
}

impl Domain {
    fn parse(xml: &Element, host: Option<&String>) -> Self {
        let element = xml.all("metadata/kindling").pop();
        let mark = element.and_then(|it| {
            let (node, uuid) = (it.attribute("node")?.into(), it.attribute("uuid")?.into());
            Some(Mark { cluster: it.attribute("cluster")?.parse().ok()?, node, uuid })
        });
        let script_label = match Vec::from_iter(xml.text_of("title").split(' '))[..] {
            [_, node, "of", "cluster", cluster] => Some((cluster.into(), node.into())),
            _ => None,
        };
        let mut vm = Vm {
            uuid: xml.text_of("uuid").into(),
            handle: xml.text_of("uuid").into(),
            name: xml.text_of("name").into(),
            host: host.cloned(),
            is_finished: element.is_none_or(|it| it.attribute("finished") == Some("true")),
            mark,
            // Only a domain with a process has an ID.
            power: if xml.attribute("id").is_some() { Power::On } else { Power::Off },
            has_seed: false,
            size: OwnSize {
                cpus: xml.text_of("vcpu").parse().ok(),
                // libvirt prints KiB.
                memory_mb: xml.text_of("memory").parse().ok().and_then(|it: u64| (it >> 10).try_into().ok()),
                disk_gb: None,
            },
            script_label,
            agent_status: None,
        };
        let disks = Vec::from_iter(xml.all("devices/disk").into_iter().filter_map(|it| disk(it, &vm)));
        vm.has_seed = disks.iter().any(|it| it.is_seed);
        let macs = xml.all("devices/interface/mac").into_iter().filter_map(|it| it.attribute("address"));
        Self { vm, macs: macs.map(str::to_lowercase).collect(), disks }
    }

    pub fn system_disk(&self) -> Option<&Disk> {
        self.disks.iter().find(|it| it.kind == DiskKind::System && !it.is_seed)
    }

    /// Returns the path of the seed, which may be detached or deleted already. It is beside the system disk.
    pub fn seed_path(&self) -> Option<String> {
        let attached = self.disks.iter().find(|it| it.is_seed).map(|it| it.path.clone());
        attached.or_else(|| {
            let (directory, system_disk) = split(&self.system_disk()?.path);
            let (_, seed) = own_files(&self.vm).into_iter().find(|(file, _)| file == system_disk)?;
            Some(format!("{directory}/{seed}"))
        })
    }

    pub fn seed_is_stored(&self, pools: &[Pool]) -> bool {
        self.seed_path().is_some_and(|path| {
            let (directory, file) = split(&path);
            pools.iter().any(|it| it.directory == directory && it.has(file))
        })
    }
}

/// Returns `None` for an empty drive.
fn disk(xml: &Element, vm: &Vm) -> Option<Disk> {
    let source = xml.all("source").pop()?;
    let path = ["file", "dev", "volume", "name", "dir"].iter().find_map(|key| source.attribute(key));
    let path = path.unwrap_or("a disk without a path");
    let (file, own) = (split(path).1, own_files(vm));
    let is_seed = own.iter().any(|(_, seed)| seed == file);
    let named = DiskName::parse(file, EXTENSION)
        .filter(|name| vm.mark.as_ref().is_some_and(|it| it.cluster == name.cluster && it.node == name.node));
    let of_script = vm.script_label.as_ref().and_then(|(cluster, node)| {
        parse_script_disk(file, cluster)
            .filter(|(owner, _)| owner == node)
            .map(|(_, serial)| serial.to_owned())
    });
    let kind = match named.map(|it| it.serial).or(of_script) {
        Some(serial) => DiskKind::Data { serial },
        None if is_seed || own.iter().any(|(system_disk, _)| system_disk == file) => DiskKind::System,
        None => DiskKind::Foreign,
    };
    Some(Disk { target: xml.attribute_of("target", "dev")?.into(), path: path.into(), kind, is_seed })
}

impl Virsh {
    /// A missing domain and a lost connection fail in the same way, so only this call shows that a domain is absent.
    pub fn uuids(&self) -> Result<Vec<String>> {
        let output = self.query(&["list --all --uuid".into()])?;
        Ok(output[0].split_whitespace().map(str::to_owned).collect())
    }

    /// Lists all domains, with two connections.
    pub fn domains(&self) -> Result<Vec<Domain>> {
        let commands = Vec::from_iter(self.uuids()?.iter().map(|it| command("dumpxml", &[it])));
        self.query(&commands)?.iter().map(|it| self.parse_domain(it)).collect()
    }

    /// Returns the domain as it is running, and as it will be after its next start.
    pub fn domain(&self, uuid: &str) -> Result<(Domain, Domain)> {
        let outputs = self.query(&[command("dumpxml", &[uuid]), command("dumpxml --inactive", &[uuid])])?;
        Ok((self.parse_domain(&outputs[0])?, self.parse_domain(&outputs[1])?))
    }

    fn parse_domain(&self, output: &str) -> Result<Domain> {
        Ok(Domain::parse(&self.xml(output)?, self.name.as_ref()))
    }
}
