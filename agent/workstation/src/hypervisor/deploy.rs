//! Checks and carries out a [`Plan`].

use std::collections::BTreeMap;

use super::driver::{Change, Image, NewVm};
use super::error::{HypervisorError, Problem};
use super::inventory::Inventory;
use super::mark::Mark;
use super::plan::{Action, Plan};
use super::site::{Site, Step, complete, each, on};
use super::vm::Vm;
use crate::project::cluster_file::Node;
use crate::project::seeds::seed::Seed;

/// Renders a node's seed. All seeds of a large cluster would need gigabytes of memory.
pub type Seeds<'a> = &'a (dyn Fn(&Node) -> Result<Seed, HypervisorError> + Sync);

impl<'a> Site<'a> {
    /// Adds the refusals that the listing does not show.
    pub fn check(
        &self,
        inventory: &Inventory<'a>,
        plan: &mut Plan<'a>,
        image: &Image,
    ) -> Result<(), HypervisorError> {
        let (_, mut problems) = each(&claimed(plan), |(node, vm)| {
            if self.driver.inspect(vm)?.macs.contains(&node.mac.to_string()) {
                return Ok(());
            }
            Err(HypervisorError::failed(
                format!(
                    "cannot take over the VM {}: it lacks the MAC address of {}, {}",
                    vm.name, node.name, node.mac
                ),
                "if the VM runs this node, set the node's `mac` to that of the VM. Otherwise, rename the VM",
            ))
        });
        let reconfigured = plan.vms.iter().filter(|it| it.take_over || it.action == Action::RemoveSeed);
        let reconfigure = &Vec::from_iter(reconfigured.filter_map(|it| it.existing.clone()));
        let create = &plan.new_vms(inventory);
        if !create.is_empty() || !reconfigure.is_empty() {
            let image = needs_image(create).then_some(image);
            problems.extend(self.driver.check(&Change {
                image,
                create,
                reconfigure,
                ..Change::default()
            })?);
        }
        plan.refusals.extend(problems);
        Ok(())
    }

    /// Takes over, creates and starts the VMs. A VM that fails does not stop the others.
    pub fn deploy(
        &self,
        inventory: &Inventory<'a>,
        plan: &Plan<'a>,
        image: &Image,
        seeds: Seeds<'_>,
    ) -> Result<(), HypervisorError> {
        if !plan.refusals.is_empty() {
            return Err(HypervisorError::Refused(plan.refusals.clone()));
        }
        self.take_over(inventory, plan)?;
        let (mut new, claimed) = (plan.new_vms(inventory), claimed(plan));
        for NewVm { node, existing, .. } in &mut new {
            if let Some(vm) = existing.as_mut().filter(|vm| claimed.iter().any(|it| it.1.uuid == vm.uuid)) {
                vm.mark = Some(mark_of(inventory, node.name.as_str(), vm));
            }
        }
        self.import(image, &new)?;
        self.create(&new, image, seeds, plan.options.starts)
    }

    /// Marks the VMs that the plan takes over.
    pub fn take_over(&self, inventory: &Inventory<'_>, plan: &Plan<'_>) -> Result<(), HypervisorError> {
        let (_, problems) = each(&claimed(plan), |(node, vm)| {
            let node = node.name.as_str();
            self.driver.mark(vm, &mark_of(inventory, node, vm)).map_err(on(node))?;
            self.report(Some(node), Step::TakenOver, format!("took over the VM {}", vm.name));
            Ok(())
        });
        complete(problems)
    }

    pub(super) fn import(&self, image: &Image, new: &[NewVm<'_>]) -> Result<(), HypervisorError> {
        if !needs_image(new) {
            return Ok(());
        }
        self.report(
            None,
            Step::Importing,
            format!("importing {}, unless the hypervisor has it", image.path.display()),
        );
        self.driver.import(image, new)
    }

    /// The rules precede the power-on, so that the first placement follows them, and a repeat does not miss them.
    pub(super) fn create(
        &self,
        new: &[NewVm<'_>],
        image: &Image,
        seeds: Seeds<'_>,
        starts: bool,
    ) -> Result<(), HypervisorError> {
        let (created, mut problems) = each(new, |new| {
            let (node, name) = (new.node.name.as_str(), &new.spec.name);
            let seed = seeds(new.node).map_err(on(node))?;
            let is_new = needs_image(std::slice::from_ref(new));
            if is_new {
                self.report(Some(node), Step::Creating, format!("creating the VM {name}"));
            }
            let vm = self.driver.create(new, image, &seed).map_err(on(node))?;
            let message = if is_new { format!("created the VM {name}") } else { "replaced the seed".into() };
            self.report(Some(node), Step::Created, message);
            Ok((new, vm))
        });
        let groups =
            Vec::from_iter(created.iter().filter_map(|(new, _)| new.spec.anti_affinity_group.as_ref()));
        if let Err(error) = self.keep_apart(&groups) {
            problems.extend(error.into_problems());
        } else if starts {
            let start = |(new, vm): &(&NewVm<'_>, Vm)| {
                let node = new.node.name.as_str();
                self.driver.power_on(vm).map_err(on(node))?;
                self.report(Some(node), Step::Started, "powered on");
                Ok(())
            };
            problems.extend(each(&created, start).1);
        }
        complete(problems)
    }

    /// A rule that cannot be set is only a warning, because rules need DRS and a privilege of their own.
    fn keep_apart(&self, changed: &[&String]) -> Result<(), HypervisorError> {
        if changed.is_empty() {
            return Ok(());
        }
        let (inventory, mut groups) = (self.inventory()?, BTreeMap::<_, Vec<Vm>>::new());
        for (node, vm) in inventory.owned().filter(|(_, vm)| vm.is_finished) {
            let group = inventory.cluster.node(node).and_then(|it| inventory.spec(it).anti_affinity_group);
            if let Some(group) = group.filter(|it| changed.contains(&it)) {
                groups.entry(group).or_default().push(vm.clone());
            }
        }
        for (group, vms) in groups.iter().filter(|(_, vms)| vms.len() > 1) {
            if let Some(cause) = self.driver.keep_apart(group, vms)? {
                let message = format!("one host failure may stop several VMs of {group}: {cause}");
                self.report(None, Step::Warning, message);
            }
        }
        Ok(())
    }

    /// Removes the seeds that `is_used` selects, and returns the nodes whose VMs keep theirs.
    pub fn remove_seeds(&self, is_used: impl Fn(&str, &Vm) -> bool) -> Result<Vec<String>, HypervisorError> {
        let inventory = self.inventory()?;
        let (used, kept): (Vec<_>, Vec<_>) =
            inventory.owned().filter(|(_, vm)| vm.has_seed).partition(|(node, vm)| is_used(node, vm));
        let (_, mut problems) = each(&used, |(node, vm)| {
            self.driver.remove_seed(vm).map_err(on(node))?;
            self.report(Some(node), Step::SeedRemoved, "removed the seed from the hypervisor");
            Ok(())
        });
        if !used.is_empty() && problems.is_empty() {
            let after = self.inventory()?;
            let left =
                after.owned().filter(|(_, vm)| vm.has_seed && used.iter().any(|it| it.1.uuid == vm.uuid));
            problems.extend(left.map(|(node, _)| {
                Problem::new(
                    format!("{node}: the hypervisor still has the seed"),
                    "run `kindling deploy` again",
                )
            }));
        }
        let gaps = inventory.gaps().iter();
        gaps.for_each(|it| {
            self.report(None, Step::Warning, format!("some VMs may keep their seeds: {}", it.cause))
        });
        complete(problems).map(|()| kept.into_iter().map(|(node, _)| node.to_owned()).collect())
    }
}

fn needs_image(new: &[NewVm<'_>]) -> bool {
    new.iter().any(|it| it.existing.as_ref().is_none_or(|vm| !vm.is_finished))
}

fn claimed<'p>(plan: &'p Plan<'_>) -> Vec<(&'p Node, &'p Vm)> {
    plan.vms
        .iter()
        .filter(|it| it.take_over)
        .filter_map(|it| Some((it.node, it.existing.as_ref()?)))
        .collect()
}

fn mark_of(inventory: &Inventory<'_>, node: &str, vm: &Vm) -> Mark {
    Mark { cluster: inventory.id.clone(), node: node.into(), uuid: vm.uuid.clone() }
}
