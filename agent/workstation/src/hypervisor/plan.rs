//! Compares the cluster file with the hypervisor's listing. Nothing here performs input or output.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::driver::NewVm;
use super::error::Problem;
use super::inventory::{Found, Inventory, disconnected, not_taken_over};
use super::vm::{Power, Vm};
use crate::project::cluster_file::Node;
use crate::project::cluster_file::placement::Size;
use model::text::hidden::shown;
use model::text::table;

#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub takes_over: bool,
    /// Whether the VMs are powered on.
    pub starts: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Create,
    /// An earlier run was interrupted while it created the VM.
    Finish,
    /// The VM is off and still has a seed, which may have expired.
    Start,
    /// The VM is running and still has its seed.
    RemoveSeed,
    None,
}

#[derive(Serialize)]
pub struct Entry<'c> {
    #[serde(serialize_with = "name_of")]
    pub node: &'c Node,
    #[serde(rename = "vm")]
    pub name: String,
    pub action: Action,
    pub take_over: bool,
    /// `None` if the VM does not exist.
    pub power: Option<Power>,
    pub agent_status: Option<String>,
    /// The declared size.
    pub size: Size,
    pub differences: Vec<Difference>,
    #[serde(skip)]
    pub existing: Option<Vm>,
}

fn name_of<S: serde::Serializer>(node: &&Node, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(node.name.as_str())
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    pub key: &'static str,
    pub actual: u32,
    pub declared: u32,
}

/// A VM of the cluster whose node is not in the cluster file.
#[derive(Debug, Serialize)]
pub struct Surplus {
    pub node: String,
    pub vm: String,
    pub power: Power,
}

#[derive(Serialize)]
pub struct Plan<'c> {
    pub vms: Vec<Entry<'c>>,
    pub surplus: Vec<Surplus>,
    pub warnings: Vec<String>,
    pub refusals: Vec<Problem>,
    #[serde(skip)]
    pub options: Options,
}

impl Entry<'_> {
    /// Whether the VM gets a new seed.
    pub fn needs_seed(&self) -> bool {
        matches!(self.action, Action::Create | Action::Finish | Action::Start)
    }
}

impl<'c> Plan<'c> {
    pub fn new(inventory: &Inventory<'c>, selected: &[&'c Node], options: Options) -> Self {
        let surplus = inventory.owned().filter(|(node, _)| inventory.cluster.node(node).is_none());
        let surplus =
            surplus.map(|(node, vm)| Surplus { node: node.into(), vm: vm.name.clone(), power: vm.power });
        let mut plan = Self {
            vms: Vec::new(),
            surplus: surplus.collect(),
            warnings: Vec::new(),
            refusals: Vec::new(),
            options,
        };
        for node in selected {
            match entry(inventory, node, options) {
                Ok(entry) => plan.vms.push(entry),
                Err(problem) => plan.refusals.push(problem),
            }
        }
        let existing = || plan.vms.iter().filter_map(|it| it.existing.as_ref());
        let used = BTreeSet::from_iter(existing().map(|it| &it.uuid));
        let copies = inventory.copies().filter(|it| !used.contains(&it.uuid));
        plan.warnings = existing()
            .filter(|it| it.power == Power::Unknown)
            .map(|it| disconnected(it).cause)
            .chain(copies.map(|it| format!("the VM {} is a copy of a node's VM, and is ignored", it.name)))
            .collect();
        plan
    }

    pub fn new_vms(&self, inventory: &Inventory<'c>) -> Vec<NewVm<'c>> {
        let entries = self.vms.iter().filter(|it| it.needs_seed());
        entries.map(|it| inventory.new_vm(it.node, it.existing.as_ref())).collect()
    }

    /// Returns the nodes whose VM has a seed after the plan's steps.
    pub fn pending(&self) -> Vec<&'c Node> {
        self.vms.iter().filter(|it| it.action != Action::None).map(|it| it.node).collect()
    }

    /// Whether the plan has a step before the wait for the nodes.
    pub fn changes_vms(&self) -> bool {
        self.vms.iter().any(|it| it.needs_seed() || it.take_over)
    }
}

fn entry<'c>(inventory: &Inventory<'c>, node: &'c Node, options: Options) -> Result<Entry<'c>, Problem> {
    let (existing, take_over) = match inventory.find(node)? {
        Found::Nothing => (None, false),
        Found::Owned(vm) => (Some(vm), false),
        Found::Claimable(vm) if options.takes_over => (Some(vm), true),
        Found::Claimable(vm) => return Err(not_taken_over(vm)),
    };
    let action = match existing {
        None => Action::Create,
        Some(vm) if vm.power == Power::Unknown && (take_over || vm.has_seed || !vm.is_finished) => {
            return Err(disconnected(vm));
        }
        Some(vm) if !vm.is_finished && vm.power == Power::On => {
            return Err(Problem::new(
                format!("the VM {} is running, although its creation has not finished", vm.name),
                "power it off, and run `kindling deploy` again",
            ));
        }
        Some(vm) if !vm.is_finished => Action::Finish,
        Some(vm) if vm.has_seed && vm.power == Power::On => Action::RemoveSeed,
        Some(vm) if vm.has_seed && options.starts => Action::Start,
        Some(_) => Action::None,
    };
    let (spec, finished) = (inventory.spec(node), existing.filter(|it| it.is_finished));
    let differences = finished.into_iter().flat_map(|vm| {
        [
            ("cpus", vm.size.cpus, spec.size.cpus),
            ("memory_mb", vm.size.memory_mb, spec.size.memory_mb),
            ("disk_gb", vm.size.disk_gb, spec.size.disk_gb),
        ]
    });
    let differences = differences.filter_map(|(key, actual, declared)| {
        Some(Difference { key, actual: actual.filter(|it| *it != declared)?, declared })
    });
    Ok(Entry {
        node,
        name: finished.map_or_else(|| spec.name.clone(), |it| it.name.clone()),
        action,
        take_over,
        power: existing.map(|it| it.power),
        agent_status: existing.and_then(|it| it.agent_status.clone()),
        size: spec.size,
        differences: differences.collect(),
        existing: existing.cloned(),
    })
}

impl Entry<'_> {
    fn describe(&self) -> String {
        let Size { cpus, memory_mb, disk_gb } = self.size;
        let action = match self.action {
            Action::Create => format!("create with {cpus} vCPUs, {memory_mb} MiB and {disk_gb} GiB"),
            Action::Finish => "finish its creation".into(),
            Action::Start => "start with a fresh seed".into(),
            Action::RemoveSeed => "remove the seed when the node is ready".into(),
            Action::None => return if self.take_over { "take over" } else { "none" }.into(),
        };
        if self.take_over { format!("take over, and {action}") } else { action }
    }
}

/// Warnings and refusals are not included.
impl fmt::Display for Plan<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["NODE", "VM", "POWER", "ACTION", "AGENT"].map(String::from).to_vec()];
        for entry in &self.vms {
            let power = entry.power.map_or("-".into(), |it| format!("{it:?}").to_lowercase());
            let status = shown(entry.agent_status.as_deref().unwrap_or("-"));
            rows.push(vec![entry.node.name.to_string(), shown(&entry.name), power, entry.describe(), status]);
        }
        if self.vms.iter().all(|it| it.agent_status.is_none()) {
            rows.iter_mut().for_each(|row| drop(row.pop()));
        }
        if !self.vms.is_empty() {
            f.write_str(&table(rows, usize::MAX))?;
        }
        for entry in self.vms.iter().filter(|it| !it.differences.is_empty()) {
            let differences = entry.differences.iter();
            let list =
                differences.map(|it| format!("{} is {} instead of {}", it.key, it.actual, it.declared));
            writeln!(
                f,
                "{0}: the VM differs from the cluster file: {1}. To resize it, run `kindling node replace {0}`",
                entry.node.name,
                Vec::from_iter(list).join(", ")
            )?;
        }
        for Surplus { node, vm, .. } in &self.surplus {
            writeln!(
                f,
                "{0}: missing from the cluster file, and its VM {1} is not deleted. To delete it, restore the node's line or its pool's count, and run `kindling node remove {0}`",
                shown(node),
                shown(vm)
            )?;
        }
        Ok(())
    }
}
