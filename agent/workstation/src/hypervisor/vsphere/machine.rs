//! Reads VMs. No property in this file contains the seed.

use serde_json::Value;

use super::collect::{Object, Objects, Reference, collect};
use super::govc::{Govc, Result};
use crate::hypervisor::mark::{ClusterId, Mark};
use crate::hypervisor::vm::{Power, Vm};
use crate::project::cluster_file::placement::OwnSize;

/// The keys in a VM's advanced configuration. A guest can write only keys that start with `guestinfo.`.
pub const MARK_KEY: &str = "kindling.mark";
pub const SEED_KEY: &str = "kindling.seed";

const MARK: &str = r#"config.extraConfig["kindling.mark"]"#;
const SEED: &str = r#"config.extraConfig["kindling.seed"]"#;
const ENCODING: &str = r#"config.extraConfig["guestinfo.userdata.encoding"]"#;
const STATUS: &str = r#"config.extraConfig["guestinfo.kindling.status"]"#;
const CONNECTION: &str = "runtime.connectionState";
const DEVICES: &str = "config.hardware.device";
const PROPERTIES: [&str; 15] = [
    "name",
    "parent",
    "resourcePool",
    "config.instanceUuid",
    "config.template",
    "config.annotation",
    "config.hardware.numCPU",
    "config.hardware.memoryMB",
    "runtime.powerState",
    "runtime.host",
    CONNECTION,
    MARK,
    SEED,
    ENCODING,
    STATUS,
];
const HOST: (&str, &[&str]) = ("HostSystem", &["name", CONNECTION]);

/// A VM or a template.
pub struct Machine {
    pub reference: Reference,
    pub vm: Vm,
    pub folder: Option<Reference>,
    pub pool: Option<Reference>,
    pub is_template: bool,
    pub has_snapshots: bool,
    /// The disks and the adapters are read only by [`read`].
    pub disks: Vec<Disk>,
    pub adapters: Vec<Adapter>,
}

pub struct Disk {
    pub key: i64,
    /// govc's name for the device.
    pub device: String,
    /// `[DATASTORE] DIRECTORY/FILE`.
    pub path: String,
    /// 32 lowercase hexadecimal digits.
    pub uuid: String,
    pub bytes: u64,
    pub is_system: bool,
}

pub struct Adapter {
    pub device: String,
    pub mac: String,
}

/// The name of a VM until it is finished. A clone cannot get its mark in the same task, but it gets this name.
pub fn temporary_name(cluster: &ClusterId, node: &str) -> String {
    format!("kindling-{cluster}-{node}")
}

pub fn mark_setting(Mark { cluster, node, uuid }: &Mark) -> String {
    format!("{MARK_KEY}={cluster}/{node}/{uuid}")
}

/// Lists all VMs and templates of the datacenter, with one call.
pub fn list(govc: &Govc, datacenter: &Reference) -> Result<Vec<Machine>> {
    let edges = [
        ("Datacenter", "vmFolder"),
        ("Datacenter", "hostFolder"),
        ("Folder", "childEntity"),
        ("ComputeResource", "host"),
        ("VirtualApp", "vm"),
    ];
    let properties = [("Datacenter", &["name"][..]), HOST, ("VirtualMachine", &PROPERTIES)];
    Ok(machines(&collect(govc, std::slice::from_ref(datacenter), &edges, &properties)?))
}

/// Reads these VMs with their devices. Fails if one does not exist.
pub fn read(govc: &Govc, vms: &[Reference]) -> Result<Vec<Machine>> {
    let properties = [&PROPERTIES[..], &[DEVICES, "snapshot"]].concat();
    let objects =
        collect(govc, vms, &[("VirtualMachine", "runtime.host")], &[HOST, ("VirtualMachine", &properties)])?;
    Ok(machines(&objects))
}

/// Returns the VM or template with this name in the VM folder.
pub fn find(govc: &Govc, folder: &Reference, name: &str) -> Result<Option<Reference>> {
    let properties = [("Folder", &["name"][..]), ("VirtualMachine", &["name", "parent"])];
    let objects = collect(govc, std::slice::from_ref(folder), &[("Folder", "childEntity")], &properties)?;
    let is_match = |it: &Object| it.text("name") == name && it.reference("parent").as_ref() == Some(folder);
    Ok(objects.into_iter().find(|(id, it)| id.kind == "VirtualMachine" && is_match(it)).map(|(id, _)| id))
}

fn machines(objects: &Objects) -> Vec<Machine> {
    let vms = objects.iter().filter(|(reference, _)| reference.kind == "VirtualMachine");
    vms.map(|(id, it)| machine(id, it, it.reference("runtime.host").and_then(|host| objects.get(&host))))
        .collect()
}

fn machine(reference: &Reference, object: &Object, host: Option<&Object>) -> Machine {
    let (name, uuid) = (object.text("name"), object.text("config.instanceUuid"));
    let setting = |path| object.get(path)["value"].as_str().filter(|it| !it.is_empty());
    let number = |path| object.get(path).as_u64().and_then(|it| it.try_into().ok());
    // vCenter keeps showing the last state that a disconnected host has reported.
    let is_connected =
        [Some(object), host].iter().all(|it| it.is_some_and(|it| it.text(CONNECTION) == "connected"));
    let power = match object.text("runtime.powerState") {
        "poweredOff" if is_connected => Power::Off,
        "poweredOn" | "suspended" if is_connected => Power::On,
        _ => Power::Unknown,
    };
    let unfinished = parse_temporary_name(name, uuid);
    let (disks, adapters) = (disks(object.list(DEVICES)), adapters(object.list(DEVICES)));
    let vm = Vm {
        uuid: uuid.into(),
        handle: reference.to_string(),
        name: name.into(),
        host: host.map(|it| it.text("name").into()),
        is_finished: unfinished.is_none(),
        // A script's VM has no key of Kindling's, but `scrub` has removed the encoding with the seed.
        has_seed: setting(SEED).or(setting(ENCODING).filter(|_| setting(MARK).is_none())).is_some(),
        mark: unfinished.or_else(|| setting(MARK).and_then(parse_mark)),
        power,
        size: OwnSize {
            cpus: number("config.hardware.numCPU"),
            memory_mb: number("config.hardware.memoryMB"),
            disk_gb: disks.iter().find(|it| it.is_system).and_then(|it| (it.bytes >> 30).try_into().ok()),
        },
        script_label: parse_notes(object.text("config.annotation")),
        agent_status: setting(STATUS).map(str::to_owned),
    };
    Machine {
        reference: reference.clone(),
        vm,
        folder: object.reference("parent"),
        pool: object.reference("resourcePool"),
        is_template: object.get("config.template") == true,
        has_snapshots: !object.get("snapshot")["rootSnapshotList"].as_array().is_none_or(Vec::is_empty),
        disks,
        adapters,
    }
}

fn parse_mark(text: &str) -> Option<Mark> {
    let (cluster, rest) = text.split_once('/')?;
    let (node, uuid) = rest.split_once('/')?;
    Some(Mark { cluster: cluster.parse().ok()?, node: node.into(), uuid: uuid.into() })
}

fn parse_temporary_name(name: &str, uuid: &str) -> Option<Mark> {
    let (cluster, node) = name.strip_prefix("kindling-")?.split_once('-')?;
    Some(Mark { cluster: cluster.parse().ok()?, node: node.into(), uuid: uuid.into() })
}

fn parse_notes(notes: &str) -> Option<(String, String)> {
    let (node, rest) = notes.strip_prefix("Kindling: ")?.split_once(" of cluster ")?;
    Some((rest.split_once(", seed ")?.0.into(), node.into()))
}

fn disks(devices: &[Value]) -> Vec<Disk> {
    let number = |device: &Value, key: &str| device[key].as_i64().unwrap_or_default();
    let text = |device: &Value, key: &str| device["backing"][key].as_str().unwrap_or_default().to_owned();
    let scsi_controller = devices.iter().find(|it| it.get("sharedBus").is_some() && it["busNumber"] == 0);
    let disk = |it: &Value| Disk {
        key: number(it, "key"),
        device: format!("disk-{}-{}", number(it, "controllerKey"), number(it, "unitNumber")),
        path: text(it, "fileName"),
        uuid: text(it, "uuid").to_lowercase().replace(['-', ' '], ""),
        bytes: (number(it, "capacityInKB") << 10).max(number(it, "capacityInBytes")).unsigned_abs(),
        // A CNS volume has a `vDiskId`.
        is_system: scsi_controller.is_some_and(|controller| controller["key"] == it["controllerKey"])
            && number(it, "unitNumber") == 0
            && it["vDiskId"].is_null(),
    };
    devices.iter().filter(|it| it.get("capacityInKB").is_some()).map(disk).collect()
}

/// Returns the adapters in the order of their slots.
fn adapters(devices: &[Value]) -> Vec<Adapter> {
    let mut adapters = Vec::from_iter(
        devices
            .iter()
            .filter_map(|it| Some((it["unitNumber"].as_i64().unwrap_or(0), it["macAddress"].as_str()?))),
    );
    adapters.sort_unstable();
    let adapter = |(unit, mac): (i64, &str)| Adapter {
        device: format!("ethernet-{}", unit - 7),
        mac: mac.to_lowercase(),
    };
    adapters.into_iter().map(adapter).collect()
}
