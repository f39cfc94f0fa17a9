//! Relates a hypervisor's listing to a cluster. Nothing here performs input or output.

use super::driver::NewVm;
use super::error::Problem;
use super::lineage::Lineage;
use super::mark::ClusterId;
use super::vm::{DataDisk, Listing, Vm};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::hypervisor::{Target, VmSpec};

pub struct Inventory<'c> {
    pub cluster: &'c Cluster,
    pub id: ClusterId,
    target: Target,
    lineage: Lineage,
    listing: Listing,
}

/// What the hypervisor has for a node.
pub enum Found<'i> {
    Nothing,
    Owned(&'i Vm),
    /// A VM with the node's VM name, which a script has created for the node, or which is a copy of the node's VM.
    Claimable(&'i Vm),
}

impl<'c> Inventory<'c> {
    pub fn new(cluster: &'c Cluster, target: Target, lineage: Lineage, listing: Listing) -> Self {
        Self { cluster, id: lineage.id_in(&listing), target, lineage, listing }
    }

    /// Returns the cluster's VMs with the names of their nodes, which the cluster file may lack.
    pub fn owned(&self) -> impl Iterator<Item = (&str, &Vm)> {
        self.listing.vms.iter().filter_map(|vm| Some((self.lineage.node_of(vm)?, vm)))
    }

    /// Returns the VMs that have inherited this cluster's mark from another VM.
    pub fn copies(&self) -> impl Iterator<Item = &Vm> {
        let is_copy = |vm: &&Vm| {
            vm.mark.as_ref().is_some_and(|it| self.lineage.contains(&it.cluster) && it.uuid != vm.uuid)
        };
        self.listing.vms.iter().filter(is_copy)
    }

    /// Returns the unmarked VMs that a script has created for a cluster of this name.
    pub fn unmarked(&self) -> impl Iterator<Item = &Vm> {
        let has_label =
            |vm: &Vm| vm.script_label.as_ref().is_some_and(|(it, _)| it == self.cluster.name.as_str());
        self.listing.vms.iter().filter(move |vm| vm.mark.is_none() && has_label(vm))
    }

    pub fn data_disks(&self) -> impl Iterator<Item = &DataDisk> {
        self.listing.data_disks.iter().filter(|it| self.lineage.contains(&it.cluster))
    }

    pub fn gaps(&self) -> &[Problem] {
        &self.listing.gaps
    }

    /// Whether the cluster has been bootstrapped: a seed is removed only from a node that has finished its first boot.
    pub fn has_run(&self) -> bool {
        let is_member = |node: &str| self.cluster.node(node).is_none_or(|it| it.role.runs_kubelet());
        let scripted = self.unmarked().filter_map(|vm| Some((vm.script_label.as_ref()?.1.as_str(), vm)));
        let mut members = self.owned().chain(scripted).filter(|(node, _)| is_member(node));
        members.any(|(_, vm)| vm.is_agent_done() || (vm.is_finished && !vm.has_seed))
    }

    pub fn spec(&self, node: &Node) -> VmSpec {
        VmSpec::of(self.cluster, node, Some(self.target))
    }

    pub fn new_vm(&self, node: &'c Node, existing: Option<&Vm>) -> NewVm<'c> {
        let data_disks = self.data_disks().filter(|it| it.node == node.name.as_str()).cloned().collect();
        NewVm {
            cluster: self.id.clone(),
            node,
            spec: self.spec(node),
            existing: existing.cloned(),
            data_disks,
        }
    }

    /// Fails if it is not certain which VM the node has, or if another VM has its name.
    pub fn find(&self, node: &Node) -> Result<Found<'_>, Problem> {
        let name = node.name.as_str();
        match Vec::from_iter(self.owned().filter(|(it, _)| *it == name).map(|(_, vm)| vm))[..] {
            [] => {}
            [vm] => return Ok(Found::Owned(vm)),
            [first, second, ..] => {
                return Err(Problem::new(
                    format!(
                        "{name} has several VMs: {} ({}) and {} ({})",
                        first.name, first.uuid, second.name, second.uuid
                    ),
                    "in the hypervisor, detach the data disks of the obsolete VM, and delete it",
                ));
            }
        }
        if let Some(gap) = self.gaps().first() {
            return Err(Problem::new(
                format!("cannot tell whether {name} has a VM: {}", gap.cause),
                &gap.remedy,
            ));
        }
        let vm_name = self.spec(node).name;
        let is_claimable = |vm: &Vm| match (&vm.mark, &vm.script_label) {
            (Some(mark), _) => self.lineage.contains(&mark.cluster) && mark.node == name && vm.is_finished,
            (None, Some((cluster, node))) => cluster == self.cluster.name.as_str() && node == name,
            (None, None) => false,
        };
        match Vec::from_iter(self.listing.vms.iter().filter(|vm| vm.name == vm_name))[..] {
            [] => Ok(Found::Nothing),
            [vm] if is_claimable(vm) => Ok(Found::Claimable(vm)),
            [vm] if vm.mark.as_ref().is_some_and(|it| !self.lineage.contains(&it.cluster)) => {
                Err(Problem::new(
                    format!("the VM {vm_name} belongs to another cluster"),
                    "choose another cluster name. If the VM does belong to this cluster, use that cluster's current secrets.toml",
                ))
            }
            _ => Err(Problem::new(
                format!("a VM named {vm_name} exists, and Kindling does not own it"),
                "rename or delete that VM, or rename the node",
            )),
        }
    }
}

/// The refusal for a [`Found::Claimable`] VM.
pub fn not_taken_over(vm: &Vm) -> Problem {
    let origin = if vm.mark.is_some() { "is a copy of the node's VM" } else { "was created by a script" };
    Problem::new(
        format!("the VM {} {origin}, so Kindling does not own it", vm.name),
        "if that VM runs this cluster's node, run `kindling deploy --take-over`",
    )
}

/// The refusal for a VM whose power state is unknown.
pub fn disconnected(vm: &Vm) -> Problem {
    let host = vm.host.as_ref().map(|it| format!(" {it}")).unwrap_or_default();
    Problem::new(
        format!("the VM {} may be running, because its host{host} is not connected", vm.name),
        "reconnect the host. If it is lost permanently, remove it from the hypervisor's inventory",
    )
}
