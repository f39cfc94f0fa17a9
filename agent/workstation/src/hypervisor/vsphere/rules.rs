//! DRS anti-affinity rules.

use std::collections::{BTreeMap, BTreeSet};

use super::collect::{Reference, collect};
use super::govc::Result;
use super::machine::Machine;
use super::session::Vsphere;
use crate::hypervisor::vm::Vm;

impl Vsphere<'_> {
    /// Sets the rule in each vSphere cluster that has several of the VMs. Returns the reason if that is not possible.
    pub(super) fn set_rules(&self, rule: &str, vms: &[Vm]) -> Result<Option<String>> {
        if self.inventory.is_esxi || vms.len() < 2 {
            return Ok(None);
        }
        let mut by_owner = BTreeMap::<Reference, Vec<Machine>>::new();
        for machine in self.machines()? {
            if let Some(owner) = machine.pool.as_ref().and_then(|it| self.inventory.owner(it)) {
                by_owner.entry(owner).or_default().push(machine);
            }
        }
        let mut reasons = Vec::new();
        for (owner, machines) in &by_owner {
            let members =
                Vec::from_iter(machines.iter().filter(|it| vms.iter().any(|vm| vm.handle == it.vm.handle)));
            if members.len() > 1 {
                // A rule needs a privilege on the vSphere cluster, which is optional.
                let result = self.set_rule(rule, owner, &members, machines);
                reasons.extend(result.unwrap_or_else(|error| Some(error.to_string())));
            }
        }
        Ok((!reasons.is_empty()).then(|| reasons.join("; ")))
    }

    fn set_rule(
        &self,
        rule: &str,
        owner: &Reference,
        members: &[&Machine],
        all: &[Machine],
    ) -> Result<Option<String>> {
        if owner.kind != "ClusterComputeResource" {
            return Ok(Some("the VMs are not in a vSphere cluster".into()));
        }
        let properties = [("ClusterComputeResource", &["host", "configurationEx"][..])];
        let objects = collect(&self.govc, std::slice::from_ref(owner), &[], &properties)?;
        let (count, hosts) = (members.len(), objects[owner].list("host").len());
        if hosts < count {
            // DRS would refuse to power on the VMs.
            return Ok(Some(format!("{count} VMs need as many hosts, and the vSphere cluster has {hosts}")));
        }
        let rules = objects[owner].get("configurationEx")["rule"].as_array();
        let existing = rules.into_iter().flatten().find(|it| it["name"] == rule);
        let listed =
            existing.and_then(|it| it["vm"].as_array()).into_iter().flatten().filter_map(Reference::of);
        let wanted = BTreeSet::from_iter(members.iter().map(|it| it.reference.clone()));
        if existing.is_some_and(|it| it["enabled"] == true) && BTreeSet::from_iter(listed) == wanted {
            return Ok(None);
        }
        // govc accepts the members only by name.
        let names = Vec::from_iter(members.iter().map(|it| it.vm.name.as_str()));
        if let Some(other) =
            all.iter().find(|it| names.contains(&it.vm.name.as_str()) && !wanted.contains(&it.reference))
        {
            return Ok(Some(format!("another VM in the vSphere cluster is also named {}", other.vm.name)));
        }
        let verb: &[&str] = if existing.is_some() {
            &["cluster.rule.change"]
        } else {
            &["cluster.rule.create", "-anti-affinity"]
        };
        // govc replaces the whole rule, and vCenter's default is a disabled one.
        let flags = ["-cluster", &self.inventory.path(owner), "-name", rule, "-enable"];
        self.govc.change(&[verb, &flags, &names].concat()).map(|()| None)
    }
}
