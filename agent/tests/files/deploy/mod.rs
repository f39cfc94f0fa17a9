//! The steps of `deploy`, `destroy`, `node remove` and `node replace`, against a fake hypervisor.

mod fake;

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use crate::support::{NOW, REAL, cluster, cluster_file};
use fake::{Fake, Machine, World};
use workstation::hypervisor::{
    AttachedDisk, DiskKind, Event, HypervisorError, Image, Plan, PlanOptions, Power, Problem, Site,
};
use workstation::project::cluster_file::{Cluster, Node};
use workstation::project::secrets::Secrets;
use workstation::project::secrets::rotation::{Phase, Rotation};
use workstation::project::seeds::hypervisor::Target;
use workstation::project::seeds::seed::Seed;
use workstation::project::seeds::seed_of;

type Result<T = ()> = std::result::Result<T, HypervisorError>;

const FILE: &str = r#"
version = 1
name = "prod"
kubernetes = "v1.37.2"
endpoint = { vip = "10.0.0.10", by = "stacked" }
network = { gateway = "10.0.0.2" }
vsphere = {}
nodes.cp1 = { role = "control-plane", address = "10.0.0.11/24" }
nodes.cp2 = { role = "control-plane", address = "10.0.0.12/24" }
nodes.cp3 = { role = "control-plane", address = "10.0.0.13/24" }
nodes.w1 = { role = "worker", address = "10.0.0.21/24", disks = [{ serial = "data1", mount = "/var/mnt/data", size_gb = 5 }] }
pools.big = { count = 2, addresses = "10.0.0.50-10.0.0.59/24" }
"#;
const CSI_DISK: &str = "fcd/volume";

static OTHER: LazyLock<Secrets> = LazyLock::new(|| Secrets::generate(NOW).unwrap());
static IMAGE: LazyLock<Image> = LazyLock::new(|| Image { path: "kindling.ova".into() });
/// The fake does not read a seed.
static SEED: LazyLock<Seed> = LazyLock::new(|| {
    let cluster = cluster(FILE);
    seed_of(&cluster, &REAL, &cluster.nodes[0]).unwrap()
});

/// Runs the hypervisor's part of each command.
struct Operator {
    cluster: Cluster,
    secrets: Secrets,
    takes_over: bool,
}

fn operator(edit: &str) -> Operator {
    Operator { cluster: cluster(&cluster_file(&[FILE, edit])), secrets: REAL.clone(), takes_over: false }
}

fn ignore(_: &Event<'_>) {}

impl Operator {
    fn site<'a>(&'a self, fake: &'a Fake) -> Site<'a> {
        let mut site = Site::new(fake, &self.cluster, &self.secrets, Target::Vsphere, &ignore);
        site.power_timeout = Duration::ZERO;
        site
    }

    fn plan<'a>(&'a self, fake: &'a Fake) -> Result<Plan<'a>> {
        let (site, options) = (self.site(fake), PlanOptions { takes_over: self.takes_over, starts: true });
        let inventory = site.inventory()?;
        let mut plan = Plan::new(&inventory, &Vec::from_iter(&self.cluster.nodes), options);
        site.check(&inventory, &mut plan, &IMAGE).map(|()| plan)
    }

    fn deploy(&self, fake: &Fake) -> Result {
        let (site, plan) = (self.site(fake), self.plan(fake)?);
        site.deploy(&site.inventory()?, &plan, &IMAGE, &|_| Ok(SEED.clone()))?;
        site.remove_seeds(|node, _| plan.pending().iter().any(|it| it.name.as_str() == node)).map(drop)
    }

    fn delete(&self, fake: &Fake, only: Option<&str>, deletes_data: bool) -> Result {
        let site = self.site(fake);
        let is_selected = |node: &str| only.is_none_or(|it| it == node);
        site.delete(&site.plan_deletion(&site.inventory()?, is_selected, deletes_data)?, false)
    }

    fn replace(&self, fake: &Fake, name: &str) -> Result {
        let site = self.site(fake);
        let replacement = site.plan_replacement(&site.inventory()?, self.node(name), &IMAGE)?;
        let seed = || {
            let is_running = |it: &Machine| it.vm.name == format!("prod-{name}") && it.vm.power != Power::Off;
            assert!(!fake.world().machines.iter().any(is_running));
            Ok(SEED.clone())
        };
        site.replace::<HypervisorError>(&replacement, &IMAGE, || Ok(false), seed, true)?;
        site.remove_seeds(|node, _| node == name).map(drop)
    }

    fn node(&self, name: &str) -> &Node {
        self.cluster.node(name).unwrap()
    }
}

/// A running cluster whose worker w1 has a file on its data disk, and a CSI volume.
fn running() -> World {
    let fake = Fake::default();
    operator("").deploy(&fake).unwrap();
    let mut world = fake.world().clone();
    world.contents.values_mut().for_each(|it| *it = "data".into());
    world.contents.insert(CSI_DISK.into(), "volume".into());
    world.named("prod-w1").disks.push(AttachedDisk { path: CSI_DISK.into(), kind: DiskKind::Foreign });
    world
}

/// The same cluster, as a script has created it.
fn scripted() -> World {
    let mut world = running();
    for Machine { vm, .. } in &mut world.machines {
        vm.script_label = vm.mark.take().map(|it| ("prod".into(), it.node));
        vm.has_seed = true;
    }
    let listed = world.data_disks.pop().unwrap().path;
    world.contents.remove(&listed);
    world.contents.insert("prod-w1/data_data1".into(), "data".into());
    world.named("prod-w1").disks[0].path = "prod-w1/data_data1".into();
    world
}

/// Kills `command` after each number of calls, repeats it, and passes the result to `check`.
fn sweep(start: &World, command: impl Fn(&Fake) -> Result, check: impl Fn(World)) {
    for calls in 0.. {
        let fake = Fake::of(start);
        fake.kill_after(Some(calls));
        let is_complete = command(&fake).is_ok();
        fake.kill_after(None);
        if !is_complete {
            command(&fake).unwrap_or_else(|error| panic!("after {calls} calls: {error}"));
        }
        check(fake.world().clone());
        if is_complete {
            return assert!(calls > 5, "only {calls} calls");
        }
    }
}

/// Asserts that `command` fails without a change, and returns the error.
fn refusal(start: &World, command: impl Fn(&Fake) -> Result) -> String {
    let fake = Fake::of(start);
    let error = command(&fake).unwrap_err().to_string();
    assert_eq!(*fake.world(), *start, "{error}");
    error
}

fn names(world: &World) -> String {
    let names = BTreeSet::from_iter(world.machines.iter().map(|it| it.vm.name.as_str()));
    assert_eq!(names.len(), world.machines.len());
    Vec::from_iter(names).join(" ").replace("prod-", "")
}

fn contents(world: &World) -> Vec<&str> {
    let mut contents = Vec::from_iter(world.contents.values().map(String::as_str));
    contents.sort_unstable();
    contents
}

fn assert_deployed(world: &mut World) {
    assert_eq!(names(world), "big-1 big-2 cp1 cp2 cp3 w1");
    for Machine { vm, .. } in &world.machines {
        assert!(vm.is_finished && vm.power == Power::On && !vm.has_seed && vm.mark.is_some(), "{vm:?}");
    }
    let members = ["prod-cp1", "prod-cp2", "prod-cp3"].map(|it| world.named(it).vm.uuid.clone());
    assert_eq!(BTreeSet::from_iter(&world.rules["prod-control-plane"]), BTreeSet::from_iter(&members));
}

#[test]
fn interrupted_deploy_is_finished_by_a_repeat() {
    let operator = operator("");
    sweep(
        &World::default(),
        |fake| operator.deploy(fake),
        |mut world| {
            assert_deployed(&mut world);
            assert_eq!((world.uuids, world.data_disks.len(), world.named("prod-w1").disks.len()), (6, 1, 1));
        },
    );
}

#[test]
fn second_deploy_changes_nothing_and_leaves_a_stopped_node_off() {
    let mut world = running();
    world.named("prod-big-2").vm.power = Power::Off;
    let (fake, operator) = (Fake::of(&world), operator(""));
    assert!(operator.plan(&fake).is_ok_and(|it| !it.changes_vms() && it.pending().is_empty()));
    operator.deploy(&fake).unwrap();
    assert_eq!((&*fake.world(), world.imports), (&world, 1));
}

#[test]
fn surplus_vms_and_other_sizes_are_reported_and_kept() {
    let (world, operator) = (running(), operator("pools.big.count = 1\nnodes.w1.cpus = 8"));
    let fake = Fake::of(&world);
    let text = operator.plan(&fake).unwrap().to_string();
    assert!(text.contains("w1: the VM differs from the cluster file: cpus is 2 instead of 8."), "{text}");
    assert!(
        text.contains("big-2: missing from the cluster file, and its VM prod-big-2 is not deleted"),
        "{text}"
    );
    operator.deploy(&fake).unwrap();
    assert_eq!(*fake.world(), world);
}

#[test]
fn cluster_counts_as_bootstrapped_once_a_member_has_used_its_seed() {
    let has_run = |world: &World| operator("").site(&Fake::of(world)).inventory().unwrap().has_run();
    assert!(has_run(&running()) && !has_run(&World::default()));
    let mut world = scripted();
    assert!(!has_run(&world));
    world.named("prod-cp1").vm.agent_status = Some("done in 64 s".into());
    assert!(has_run(&world));
}

#[test]
fn interrupted_destroy_keeps_every_disk_that_is_not_named() {
    let operator = operator("pools.big.count = 1");
    for (deletes_data, expected) in [(false, &["data", "volume"][..]), (true, &["volume"])] {
        sweep(
            &running(),
            |fake| operator.delete(fake, None, deletes_data),
            |world| {
                assert_eq!((names(&world).as_str(), &contents(&world)[..]), ("", expected));
            },
        );
    }
}

#[test]
fn interrupted_removal_deletes_only_its_node() {
    let operator = operator("");
    for (node, left, expected) in [
        ("w1", "big-1 big-2 cp1 cp2 cp3", &["volume"][..]),
        ("big-1", "big-2 cp1 cp2 cp3 w1", &["data", "volume"]),
    ] {
        sweep(
            &running(),
            |fake| operator.delete(fake, Some(node), true),
            |world| {
                assert_eq!((names(&world).as_str(), &contents(&world)[..]), (left, expected));
            },
        );
    }
}

#[test]
fn deletion_names_each_disk() {
    let (fake, operator) = (Fake::of(&running()), operator(""));
    let (site, path) = (operator.site(&fake), fake.world().data_disks[0].path.clone());
    let deletion = site.plan_deletion(&site.inventory().unwrap(), |it| it == "w1", true).unwrap();
    assert_eq!(
        Vec::from_iter(deletion.describe().into_iter().map(|(_, text)| text)),
        [
            "delete the VM prod-w1 with its system disk".to_owned(),
            format!("detach and keep the disk {CSI_DISK}"),
            format!("delete the data disk {path}")
        ]
    );
}

#[test]
fn interrupted_replacement_gives_the_new_vm_its_size_and_the_data() {
    let (taken_over, operator) =
        (Fake::of(&scripted()), Operator { takes_over: true, ..operator("nodes.w1.cpus = 8") });
    operator.deploy(&taken_over).unwrap();
    let taken_over = taken_over.world().clone();
    for mut start in [running(), taken_over] {
        let old = start.named("prod-w1").vm.uuid.clone();
        sweep(
            &start,
            |fake| operator.replace(fake, "w1"),
            |mut world| {
                assert_deployed(&mut world);
                let Machine { vm, disks, .. } = world.named("prod-w1").clone();
                assert!(vm.uuid != old && vm.size.cpus == Some(8));
                assert_eq!(Vec::from_iter(disks.iter().map(|it| &world.contents[&it.path])), ["data"]);
                assert_eq!(contents(&world), ["data", "volume"]);
            },
        );
    }
    sweep(&running(), |fake| operator.replace(fake, "cp2"), |mut world| assert_deployed(&mut world));
}

#[test]
fn only_mounts_whose_disks_exist_are_kept() {
    let disks = r#"nodes.w1.disks = [
        { serial = "data1", mount = "/var/mnt/data", size_gb = 5 },
        { serial = "new", mount = "/var/mnt/new", size_gb = 5 },
    ]"#;
    let (fake, operator) = (Fake::of(&running()), operator(disks));
    let site = operator.site(&fake);
    let replacement = site.plan_replacement(&site.inventory().unwrap(), operator.node("w1"), &IMAGE).unwrap();
    assert_eq!(replacement.kept_mounts(), ["/var/mnt/data"]);
}

#[test]
fn cluster_with_the_same_name_owns_nothing() {
    let (world, other) = (running(), Operator { secrets: OTHER.clone(), takes_over: true, ..operator("") });
    let error = refusal(&world, |fake| other.deploy(fake));
    assert_eq!(error.matches("belongs to another cluster").count(), 6, "{error}");
    assert!(refusal(&world, |fake| other.replace(fake, "w1")).contains("belongs to another cluster"));
    let fake = Fake::of(&world);
    other.delete(&fake, None, true).unwrap();
    assert_eq!(*fake.world(), world);

    operator("").delete(&fake, None, false).unwrap();
    other.deploy(&fake).unwrap();
    let mut world = fake.world().clone();
    let path = world.named("prod-w1").disks[0].path.clone();
    assert_eq!((world.contents[&path].as_str(), contents(&world)), ("", vec!["", "data", "volume"]));
}

#[test]
fn vms_and_data_disks_stay_owned_through_a_key_rotation() {
    let (fake, mut operator) = (Fake::of(&running()), operator(""));
    operator.secrets.rotation = Some(Rotation {
        phase: Phase::Trust,
        is_reverted: false,
        cas: [(model::identity::Part::Ca, OTHER.ca.clone())].into(),
        service_account: Some(OTHER.service_account.clone()),
        node_api: None,
    });
    while operator.secrets.rotation.is_some() {
        operator.secrets = operator.secrets.clone().advanced(NOW).unwrap();
        assert_eq!(operator.site(&fake).inventory().unwrap().owned().count(), 6);
    }
    operator.delete(&fake, None, false).unwrap();
    operator.deploy(&fake).unwrap();
    assert_eq!(contents(&fake.world()), ["data", "volume"]);
    assert_eq!(self::operator("").site(&fake).inventory().unwrap().owned().count(), 6);
}

#[test]
fn foreign_vm_with_a_nodes_name_is_never_touched() {
    let world = World { machines: vec![Machine::new("prod-w1", "foreign")], ..World::default() };
    let (fake, operator) = (Fake::of(&world), Operator { takes_over: true, ..operator("") });
    assert!(
        refusal(&world, |fake| operator.deploy(fake))
            .contains("prod-w1 exists, and Kindling does not own it")
    );
    assert!(refusal(&world, |fake| operator.replace(fake, "w1")).contains("does not own it"));
    operator.delete(&fake, None, true).unwrap();
    assert_eq!(*fake.world(), world);
}

#[test]
fn manual_clone_is_ignored_and_a_renamed_vm_stays_owned() {
    let (mut world, operator) = (running(), operator(""));
    let mut clone = world.named("prod-cp1").clone();
    (clone.vm.name, clone.vm.uuid, clone.vm.has_seed) = ("backup".into(), "clone".into(), true);
    world.machines.push(clone.clone());
    world.named("prod-cp2").vm.name = "renamed".into();
    let fake = Fake::of(&world);
    assert_eq!(
        operator.plan(&fake).unwrap().warnings,
        ["the VM backup is a copy of a node's VM, and is ignored"]
    );
    operator.deploy(&fake).unwrap();
    assert_eq!(*fake.world(), world);
    operator.delete(&fake, None, true).unwrap();
    assert_eq!(fake.world().machines, [clone]);
}

#[test]
fn script_vms_are_taken_over_only_on_request_and_with_the_nodes_mac_address() {
    let mut world = scripted();
    assert!(refusal(&world, |fake| operator("").deploy(fake)).contains("was created by a script"));
    let operator = Operator { takes_over: true, ..operator("") };
    sweep(
        &world,
        |fake| operator.deploy(fake),
        |mut after| {
            assert_deployed(&mut after);
            assert_eq!((after.uuids, after.imports), (6, 1));
        },
    );
    world.named("prod-cp2").mac = "00:50:56:00:00:01".into();
    assert!(refusal(&world, |fake| operator.deploy(fake)).contains("lacks the MAC address of cp2"));
}

#[test]
fn vm_on_a_disconnected_host_is_neither_off_nor_absent() {
    let (mut world, operator) = (running(), operator(""));
    world.named("prod-w1").vm.power = Power::Unknown;
    assert!(refusal(&world, |fake| operator.replace(fake, "w1")).contains("prod-w1 may be running"));
    assert!(refusal(&world, |fake| operator.delete(fake, None, false)).contains("prod-w1 may be running"));
    assert!(operator.plan(&Fake::of(&world)).is_ok_and(|it| !it.changes_vms() && it.warnings.len() == 1));

    world.machines.retain(|it| it.vm.name != "prod-w1");
    world.gaps.push(Problem::new("host2 is unreachable", "reconnect it"));
    assert!(refusal(&world, |fake| operator.deploy(fake)).contains("cannot tell whether w1 has a VM"));
    assert!(refusal(&world, |fake| operator.replace(fake, "w1")).contains("cannot tell whether w1 has a VM"));
}

#[test]
fn denied_permissions_are_reported_together_before_any_change() {
    let operator = operator("pools.big.count = 4");
    let mut world = World { denied: vec!["create", "destroy"], ..running() };
    world.machines.push(Machine::new("prod-big-4", "foreign"));
    world.named("prod-w1").has_snapshots = true;
    for (error, expected) in [
        (refusal(&world, |fake| operator.deploy(fake)), &["create is denied", "prod-big-4 exists"][..]),
        (refusal(&world, |fake| operator.delete(fake, None, false)), &["destroy is denied", "has snapshots"]),
        (refusal(&world, |fake| operator.replace(fake, "w1")), &["create is", "destroy is", "has snapshots"]),
    ] {
        assert!(expected.iter().all(|it| error.contains(it)), "{error}");
    }
}

#[test]
fn call_that_succeeds_without_an_effect_stops_the_command() {
    for (verb, expected) in [
        ("power_off", "still running after its power-off"),
        ("detach_disks", "is still attached"),
        ("remove_seed", "the hypervisor still has the seed"),
    ] {
        let fake = Fake::of(&World { ignored: vec![verb], ..running() });
        let error = operator("").replace(&fake, "w1").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(contents(&fake.world()), ["data", "volume"]);
    }
}
