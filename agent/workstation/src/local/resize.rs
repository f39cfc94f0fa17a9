//! Fits the plan of an edited cluster file to the cluster that exists. Nodes may be added and dropped, and those that
//! stay keep everything that they are connected to.

use std::collections::BTreeMap;

use super::machine::{Machine, additional_networks};
use super::plan::{Network, UpPlan};
use super::process::Owner;
use super::{DriverName, UpError, qemu};
use model::role::types::RoleName;

const RECREATE: &str =
    "run `kindling up --recreate` to delete and recreate the cluster, or `kindling down` to delete it";

pub fn exists_but(plan: &UpPlan, difference: &str) -> UpError {
    UpError::new(format!("cluster {} already exists, but {difference}", plan.cluster), RECREATE)
}

/// Replaces the positions in the cluster file with the numbers that `old` uses for its ports, bridges and switches.
/// A node without a size of its own keeps its memory, because the default depends on the host.
pub fn continue_from(plan: &mut UpPlan, old: &UpPlan) {
    keep_subnets(plan, old);
    keep_additional_networks(plan, old);
    let taken = Vec::from_iter(pairs(plan, old).map(|(_, before)| before.index));
    let mut free = (0..).filter(|index| !taken.contains(index));
    for machine in &mut plan.machines {
        let before = old.find(&machine.name);
        machine.index = before.map(|it| it.index).or_else(|| free.next()).expect("the range is endless");
        if let Some(before) = before.filter(|_| machine.memory_mb == 0) {
            machine.memory_mb = before.memory_mb;
        }
    }
    if !has_vip(plan) {
        let serving = pairs(plan, old).find(|(it, _)| it.role == RoleName::ControlPlane);
        plan.api.address = serving.and_then(|(it, _)| it.address).unwrap_or(plan.api.address);
    }
}

/// The nodes of `plan` that `old` has too, each with its previous description.
fn pairs<'p>(plan: &'p UpPlan, old: &'p UpPlan) -> impl Iterator<Item = (&'p Machine, &'p Machine)> {
    plan.machines.iter().filter_map(|it| Some((it, old.find(&it.name)?)))
}

fn has_vip(plan: &UpPlan) -> bool {
    plan.machines.iter().all(|it| it.address != Some(plan.api.address))
}

/// A subnet that has left the cluster file keeps its bridge, for a later subnet with some of its addresses.
fn keep_subnets(plan: &mut UpPlan, old: &UpPlan) {
    let mut networks =
        Vec::from_iter(old.other_networks.iter().map(|it| Network { dhcp_range: None, ..it.clone() }));
    let mut numbers = vec![0];
    for wanted in &plan.other_networks {
        let overlaps =
            |it: &Network| it.subnet.contains(&wanted.subnet) || wanted.subnet.contains(&it.subnet);
        let found = (0..networks.len()).find(|n| overlaps(&networks[*n]) && !numbers.contains(&(n + 1)));
        match found {
            Some(n) => networks[n] = wanted.clone(),
            None => networks.push(wanted.clone()),
        }
        numbers.push(found.map_or(networks.len(), |n| n + 1));
    }
    plan.other_networks = networks;
    plan.machines.iter_mut().for_each(|it| it.network = numbers[it.network]);
}

/// A plan has no names for these networks, so they are recognized by the NICs of the nodes that stay.
fn keep_additional_networks(plan: &mut UpPlan, old: &UpPlan) {
    let nics = pairs(plan, old).flat_map(|(it, before)| it.nics.iter().zip(&before.nics));
    let mut numbers = BTreeMap::from_iter(nics.map(|(it, before)| (it.network, before.network)));
    for position in 0..additional_networks(&plan.machines) {
        let free = (0..).find(|n| numbers.values().all(|it| it != n)).expect("the range is endless");
        numbers.entry(position).or_insert(free);
    }
    plan.machines.iter_mut().flat_map(|it| &mut it.nics).for_each(|nic| nic.network = numbers[&nic.network]);
}

/// Fails if the nodes of `old` cannot be part of `plan`.
pub fn check(plan: &UpPlan, old: &UpPlan) -> Result<(), UpError> {
    let (network, api) = (&plan.network, &plan.api);
    let checks = [
        (old.version == plan.version, "it was created by a different version of kindling"),
        (old.cluster == plan.cluster, "it has a different name"),
        (old.driver == plan.driver, "it uses a different driver"),
        (old.image == plan.image, "it boots from a different image"),
        (old.image_id == plan.image_id, "the image has been baked again since the cluster was created"),
        (old.disk_gb == plan.disk_gb, "its disk size differs from --disk"),
        (
            (old.network.subnet, old.network.gateway) == (network.subnet, network.gateway),
            "it has a different main subnet or gateway",
        ),
        (old.api == *api || !has_vip(plan), "it has a different endpoint"),
    ];
    if let Some((_, difference)) = checks.into_iter().find(|(same, _)| !same) {
        return Err(exists_but(plan, difference));
    }
    let Some((name, what)) = pairs(plan, old).find_map(|(it, before)| Some((&it.name, change(it, before)?)))
    else {
        return Ok(());
    };
    Err(UpError::new(
        format!("node {name} already exists, but with {what}"),
        format!(
            "undo the change, and pass the options that created the node. To change the node, first run `kindling node remove {name}`. To change the whole cluster, {RECREATE}"
        ),
    ))
}

fn change(machine: &Machine, before: &Machine) -> Option<&'static str> {
    let checks = [
        (machine.role == before.role, "a different role"),
        (machine.address == before.address, "a different address"),
        (machine.cpus == before.cpus, "a different vCPU count"),
        (machine.memory_mb == before.memory_mb, "a different memory size"),
        (machine.disks == before.disks && machine.disk_gb == before.disk_gb, "different disks"),
        (machine == before, "different NICs"),
    ];
    checks.into_iter().find(|(same, _)| !same).map(|(_, what)| what)
}

/// Returns the daemons that run with arguments from `old` that do not fit `plan`. No node depends on one for long.
pub fn outdated_daemons(plan: &UpPlan, old: &UpPlan) -> impl Iterator<Item = Owner<'static>> + use<> {
    let gateway = |it: &UpPlan| qemu::args::gateway(it, 0).ok().filter(|_| it.driver == DriverName::Qemu);
    let ranges = |it: &UpPlan| Vec::from_iter(it.networks().filter_map(|network| network.dhcp_range));
    let daemons = [
        (Owner::Forwarder, plan.api != old.api || gateway(plan) != gateway(old)),
        (Owner::DhcpServer, ranges(plan) != ranges(old)),
    ];
    daemons.into_iter().filter_map(|(owner, is_outdated)| is_outdated.then_some(owner))
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;
    use crate::local::UpOptions;
    use crate::local::machine::Nic;
    use crate::local::machine::tests::machine;
    use crate::local::plan::tests::{network, plan};

    /// Plans these nodes like a cluster file. The digit in a name determines the addresses, and `cp` the role.
    fn of(names: &[&str]) -> UpPlan {
        let node = |(index, name): (usize, &&str)| {
            let role = if name.starts_with("cp") { RoleName::ControlPlane } else { RoleName::Worker };
            let digit = name[name.len() - 1..].parse().expect("a digit");
            Machine { index, ..machine(digit, name, role) }
        };
        plan(names.iter().enumerate().map(node).collect())
    }

    fn continued(mut plan: UpPlan, old: &UpPlan) -> UpPlan {
        continue_from(&mut plan, old);
        check(&plan, old).expect("the nodes stay as they are");
        plan
    }

    fn daemons(plan: &UpPlan, old: &UpPlan) -> String {
        format!("{:?}", Vec::from_iter(outdated_daemons(plan, old)))
    }

    #[test]
    fn nodes_keep_their_ports_and_new_nodes_get_free_ones() {
        let old = of(&["cp1", "w2", "w3"]);
        let plan = continued(of(&["cp4", "cp1", "w3", "w5"]), &old);
        assert_eq!(Vec::from_iter(plan.machines.iter().map(|it| it.index)), [1, 0, 2, 3]);
        assert_eq!(daemons(&plan, &old), "[]");
        assert_eq!(continued(of(&["cp4", "cp1", "w3", "w5"]), &plan), plan);
    }

    #[test]
    fn nodes_keep_their_memory_unless_another_size_is_specified() {
        let mut old = of(&["cp1", "w2"]);
        (old.machines[0].memory_mb, old.machines[1].memory_mb) = (2500, 1500);
        let sizes = |own: u32, flag: Option<u32>| {
            let options = UpOptions::new("c".into(), "s".into(), "i".into());
            let mut plan = of(&["cp1", "w2", "w3"]);
            plan.machines.iter_mut().zip([0, own, 0]).for_each(|(it, size)| it.memory_mb = size);
            continue_from(&mut plan, &old);
            plan.assign_memory(&UpOptions { worker_memory_mb: flag, ..options }, Some(65_536))
                .expect("sizes");
            let sizes = Vec::from_iter(plan.machines.iter().map(|it| it.memory_mb));
            check(&plan, &old).map(|()| sizes).map_err(|error| error.to_string())
        };
        assert_eq!(sizes(0, None), Ok(vec![2500, 1500, 3072]));
        assert_eq!(sizes(8192, Some(1500)), Ok(vec![2500, 1500, 1500]));
        assert_eq!(sizes(8192, None), Err("node w2 already exists, but with a different memory size".into()));
    }

    #[test]
    fn subnets_keep_their_bridges_and_a_new_range_restarts_the_dhcp_server() {
        let with = |subnets: &[&str], position: usize| {
            let mut plan = of(&["cp1", "w2"]);
            plan.other_networks = subnets.iter().map(|it| network(it)).collect();
            plan.machines[1].network = position;
            plan
        };
        let old = with(&["10.0.1.0/24", "10.0.2.0/24", "10.0.4.0/24"], 2);
        let mut wanted = with(&["10.0.3.0/24", "10.0.4.0/23", "10.0.2.0/24"], 3);
        wanted.other_networks[0].dhcp_range = Some("10.0.3.100-10.0.3.199".parse().expect("a range"));
        let plan = continued(wanted, &old);
        let subnets = Vec::from_iter(plan.other_networks.iter().map(|it| it.subnet.to_string()));
        assert_eq!(subnets, ["10.0.1.0/24", "10.0.2.0/24", "10.0.4.0/23", "10.0.3.0/24"]);
        assert_eq!(daemons(&plan, &old), "[DhcpServer]");
    }

    #[test]
    fn additional_networks_keep_their_numbers() {
        let with = |names: &[&str], networks: &[usize]| {
            let mut plan = of(names);
            for (machine, network) in plan.machines.iter_mut().zip(networks) {
                machine.nics = vec![Nic { mac: machine.mac, network: *network, mtu: None }];
            }
            plan
        };
        let plan = continued(with(&["w3", "w4", "cp1"], &[0, 1, 1]), &with(&["cp1"], &[0]));
        assert_eq!(Vec::from_iter(plan.machines.iter().map(|it| it.nics[0].network)), [1, 0, 0]);
    }

    #[test]
    fn without_a_vip_the_port_forwards_to_a_node_that_stays() {
        let without_vip = |names: &[&str]| {
            let mut plan = of(names);
            plan.api.address = plan.machines[0].address.expect("a static address");
            plan
        };
        let old = without_vip(&["cp1", "cp2"]);
        assert_eq!(continued(without_vip(&["cp3", "cp1", "cp2"]), &old).api, old.api);
        let plan = continued(without_vip(&["cp3", "cp2"]), &old);
        assert_eq!(Some(plan.api.address), old.machines[1].address);
        assert_eq!(daemons(&plan, &old), "[Forwarder]");
    }

    #[test]
    fn qemus_gateway_gives_way_to_a_node_with_its_address() {
        let [old, mut plan] =
            [&["cp1"][..], &["cp1", "w2"]].map(|it| UpPlan { driver: DriverName::Qemu, ..of(it) });
        assert_eq!(daemons(&plan, &old), "[]");
        plan.machines[1].address = Some([10, 0, 0, 254].into());
        assert_eq!(daemons(&plan, &old), "[Forwarder]");
    }

    #[test]
    fn changed_node_or_network_is_refused() {
        let old = of(&["cp1", "w2"]);
        let refusal = |edit: fn(&mut UpPlan)| {
            let mut plan = old.clone();
            edit(&mut plan);
            check(&plan, &old).expect_err("a difference").with_remedy()
        };
        let text = refusal(|it| it.machines[1].address = None);
        assert!(text.contains("a different address") && text.contains("`kindling node remove w2`"), "{text}");
        assert!(refusal(|it| it.network = network("10.0.0.0/16")).contains("a different main subnet"));
        assert!(refusal(|it| it.api.port = 1).contains("a different endpoint"));
    }
}
