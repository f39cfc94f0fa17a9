//! What a node does of an upgrade, on a host in memory: also when the power is cut at any instant.

mod control_plane;
mod downloads;
mod rollback;

use std::any::Any;
use std::collections::BTreeMap;

use host::api::upgrade::{self, StoredPlan};
use host::fake::{Cut, Fake};
use host::{Command, Host, readable_text};
use model::digest::sha256;
use model::order::Signer;
use model::paths::{
    API_SERVER_MANIFEST, ARCHIVES, ETCD_MANIFEST, ETCD_PATCHES, KUBEADM_FLAGS, ROLE_FILE, SNAPSHOTS, STAGED,
    UPGRADE_REPORT,
};
use model::pki::{Leaf, issue};
use model::status::State;
use model::upgrade::{
    Assignment, DesiredState, Done, Kind, Machine, NodeStatus, Plan, Report, Rollback, Source, Task, Upgrade,
    UpgradeSpec, Work,
};
use node::rollout::node::fallback::restore_slot;
use node::rollout::node::{NodeUpgrader, kubelet_guard};
use node::rollout::state::upgrade_state;

use crate::boot::reboot_and_recover;
use crate::support::{facts, machine, run, secrets, spec};

pub const NEW: &str = "1.37.2-1";
const OLD: &str = "1.36.3-1";
const URL: &str = "http://images.test/update";

pub fn upgrade_spec() -> UpgradeSpec {
    let version = |text: &str| text.parse().expect("a version");
    let source = Source { url: URL.into(), sums: sha256(list().as_bytes()) };
    let mut upgrade = Upgrade::new(NEW, source, version("v1.36.3"));
    upgrade.update.etcd = Some("3.6.11-0".into());
    let plan = Plan::new("a", version("v1.37.2"), Work::Upgrade(upgrade));
    UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: 0 }
}

pub fn rollback_to(image: &str, from: &str) -> Work {
    Work::Rollback(Rollback { image: image.into(), faulty: "faulty".into(), from: from.parse().unwrap() })
}

/// Makes `image` the running image, as the boot loader does. The agent has not started yet.
fn select_image(host: &Fake, image: &str) {
    host.put("/usr/lib/os-release", &format!("IMAGE_VERSION=\"{image}\"\n"));
    host.kubeadm.set(format!("v{}", &image[..6]).parse().ok());
    host.boot();
}

/// Returns a control plane node that has booted the new image, and has not run kubeadm yet.
fn rebooted_control_plane() -> Fake {
    let host = node("cp1");
    give(&host, Task::Boot);
    assert!(follow(&host, "cp1", &upgrade_spec()));
    select_image(&host, NEW);
    reboot_and_recover(&host).unwrap();
    host
}

/// Returns a client key of the test cluster whose certificate has this group.
pub fn signer(group: &str) -> Signer {
    let life = time::Duration::days(3000);
    let leaf = Leaf { common_name: "operator", organization: Some(group), names: &[], server: false, life };
    issue(&secrets().ca, &leaf, time::OffsetDateTime::now_utc()).unwrap().into()
}

pub fn administrator() -> &'static Signer {
    static SIGNER: std::sync::OnceLock<Signer> = std::sync::OnceLock::new();
    SIGNER.get_or_init(|| signer("system:masters"))
}

/// Returns the data of the ConfigMap that `kindling upgrade` would write.
pub fn stored(upgrade_spec: &UpgradeSpec) -> BTreeMap<String, String> {
    upgrade::config_map(upgrade_spec, &StoredPlan::signed(&upgrade_spec.plan, administrator()).unwrap()).data
}

fn list() -> String {
    format!("{}  kindling_{NEW}.efi\n", sha256(b"a kernel"))
}

/// A node of a cluster of the version before.
pub fn node(name: &str) -> Fake {
    let host = machine(&format!("{name}@v1.36.3"));
    assert_eq!(run(&spec(&format!("{name}@v1.36.3")), &host).state, State::Done);
    host.put("/usr/lib/os-release", "IMAGE_VERSION=\"1.36.3-1\"\n");
    host.put(&format!("/fake/web/{URL}/SHA256SUMS"), &list());
    host.put(&format!("/fake/web/{URL}/kindling_{NEW}.efi"), "a kernel");
    host.cluster.borrow_mut().kubernetes = Some("v1.36.3".parse().expect("a version"));
    host
}

pub fn give(host: &Fake, task: Task) {
    give_of(host, "a", task);
}

fn give_of(host: &Fake, plan: &str, task: Task) {
    let assignment = Assignment::new(plan, 1, task, host.wall_clock());
    assign(host, &assignment.signed(&host.hostname(), administrator()).unwrap());
}

pub fn assign(host: &Fake, assignment: &Assignment) {
    let text = serde_json::to_string(assignment).expect("it has only types that JSON knows");
    host.cluster.borrow_mut().node_says.insert("annotations kindling/turn".into(), text.into());
}

pub fn report(host: &Fake) -> Report {
    let message = host.cluster.borrow().node_says["annotations kindling/upgrade"].clone();
    serde_json::from_str(message.as_str().expect("a text")).expect("a report")
}

/// Looks until nothing new is said, or the machine starts again.
pub fn follow(host: &Fake, name: &str, upgrade_spec: &UpgradeSpec) -> bool {
    host.cluster.borrow_mut().upgrade = Some(stored(upgrade_spec));
    follow_stored(host, name)
}

/// Like [`follow`], with the upgrade that the cluster already stores.
pub fn follow_stored(host: &Fake, name: &str) -> bool {
    let spec = spec(&format!("{name}@v1.36.3"));
    let try_node_lock = || -> Option<Box<dyn Any>> { Some(Box::new(())) };
    let upgrader =
        NodeUpgrader { host, spec: &spec, facts: &facts(&spec, host), try_node_lock: &try_node_lock };
    (0..4).any(|_| upgrade_state(host, &spec).is_some_and(|state| upgrader.poll(&state).unwrap_or(false)))
}

fn kubernetes(host: &Fake) -> Option<String> {
    let text = readable_text(host, ROLE_FILE)?;
    text.lines().find_map(|line| line.strip_prefix("kubernetes = ").map(str::to_owned))
}

#[test]
fn a_node_does_each_part_at_its_turn() {
    let (host, upgrade_spec) = (node("cp1"), upgrade_spec());
    assert!(!follow(&host, "cp1", &upgrade_spec));
    assert!(host.list(STAGED.as_ref()).expect("no folder").is_empty(), "it is not its turn");
    give(&host, Task::Stage);
    assert!(!follow(&host, "cp1", &upgrade_spec));
    assert_eq!(format!("{:?}", report(&host).done), "Staged");
    assert!(host.armed().is_none() && kubernetes(&host).as_deref() == Some("\"v1.36.3\""));
    give(&host, Task::Etcd);
    assert!(!follow(&host, "cp1", &upgrade_spec));
    assert_eq!(format!("{:?}", report(&host).done), "Etcd");
    assert!(host.text(ETCD_MANIFEST).expect("a manifest").contains("registry.k8s.io/etcd:3.6.11-0"));
    give(&host, Task::Boot);
    assert!(follow(&host, "cp1", &upgrade_spec), "it starts again");
    assert!(host.armed().as_deref() == Some(NEW) && kubernetes(&host).as_deref() == Some("\"v1.36.3\""));
    select_image(&host, NEW);
    reboot_and_recover(&host).unwrap();
    assert_eq!(kubernetes(&host).as_deref(), Some("\"v1.37.2\""));
    give(&host, Task::Kubeadm);
    assert!(!follow(&host, "cp1", &upgrade_spec));
    assert_eq!(report(&host).done, Done::Kubeadm);
    assert_eq!(host.cluster.borrow().kubernetes, Some(upgrade_spec.plan.kubernetes));
}

#[test]
fn the_cluster_knows_of_the_snapshot_before_an_upgrade() {
    let host = node("cp1");
    give(&host, Task::Stage);
    follow(&host, "cp1", &upgrade_spec());
    let newest = node::system::snapshots::list::all(&host).expect("a list").pop().expect("a snapshot");
    let message = host.cluster.borrow().node_says.get("annotations kindling/snapshot").cloned();
    assert!(newest.pre_upgrade);
    assert_eq!(message, Some(newest.record.taken.to_string().into()));
}

#[test]
fn an_etcd_that_does_not_start_with_its_new_image_has_the_old_one_again() {
    let (host, upgrade_spec) = (node("cp1"), upgrade_spec());
    let before = host.text(ETCD_MANIFEST).expect("a manifest");
    give(&host, Task::Etcd);
    host.etcd_never_starts.set(true);
    assert!(!follow(&host, "cp1", &upgrade_spec));
    assert_eq!(host.text(ETCD_MANIFEST).as_ref(), Some(&before));
}

/// A load balancer has no Node and no credentials: it reads the copy of the plan, and keeps its report here.
/// Gives a machine without a Node its turn, and has it follow.
pub fn machine_follows(host: &Fake, name: &str, mut upgrade_spec: UpgradeSpec, task: Task) -> bool {
    let spec = spec(&format!("{name}@v1.36.3"));
    let machine = Machine { role: spec.role_name(), address: spec.address() };
    let assignment =
        Some(Assignment::new("a", 1, task, host.wall_clock()).signed(name, administrator()).unwrap());
    let seen = NodeStatus { assignment, ..NodeStatus::unreported(name, &machine) };
    upgrade_spec.plan.machines = [(name.to_owned(), machine)].into();
    host.cluster_is_up.set(true);
    let mut data = crate::upgrade::stored(&upgrade_spec);
    data.extend(upgrade::set_host_status(&seen).data.into_iter().map(|(k, v)| (k, v.expect("a text"))));
    host.cluster.borrow_mut().upgrade = Some(data);
    follow_stored(host, name)
}

#[test]
fn a_machine_without_a_node_takes_its_turn_too() {
    for name in ["ha1", "etcd1"] {
        let host = node(name);
        assert!(!machine_follows(&host, name, upgrade_spec(), Task::Stage));
        let report = host.text(UPGRADE_REPORT).expect("a report");
        assert!(report.contains(r#""done":"staged""#) && host.armed().is_none(), "{report}");
        assert_eq!(!host.list(SNAPSHOTS.as_ref()).expect("a list").is_empty(), name == "etcd1");
        assert!(machine_follows(&host, name, upgrade_spec(), Task::Boot), "it starts again");
        assert_eq!(host.armed().as_deref(), Some(NEW));
    }
}

#[test]
fn node_of_any_role_reports_the_faults_that_it_did_not_have_before_its_step() {
    use model::upgrade::{Check, Target};
    for (name, work) in
        [("w1", Kind::Upgrade), ("w1", Kind::Reboot), ("ha1", Kind::Upgrade), ("etcd1", Kind::Reboot)]
    {
        let (host, mut upgrade_spec) = (node(name), upgrade_spec());
        host.real.set(Some(|host, command| {
            match (command.program.as_str(), command.args.first()?.as_str()) {
                ("systemctl", "list-units") => Some(Ok(String::new())),
                ("systemctl", "show") => host.text("/fake/units").map(Ok),
                _ => None,
            }
        }));
        let fail = |units: &[&str]| {
            let state = "LoadState=loaded\nUnitFileState=enabled\nConditionResult=yes\nActiveState=failed";
            host.put(
                "/fake/units",
                &String::from_iter(units.iter().map(|it| format!("Id={it}\n{state}\n\n"))),
            );
        };
        if work == Kind::Reboot {
            let target = serde_json::json!({ "class": "reboot", "outage": "none" });
            upgrade_spec.plan.work =
                Work::Reboot([(name.into(), serde_json::from_value::<Target>(target).unwrap())].into());
        }
        // Returns whether the node reboots, and what it reports.
        let poll = || {
            let task = upgrade_spec.plan.main_task();
            if name != "w1" {
                let reboots = machine_follows(&host, name, upgrade_spec.clone(), task);
                let report = host.text(UPGRADE_REPORT).map(|it| serde_json::from_str::<Report>(&it).unwrap());
                return (reboots, report.and_then(|it| it.check));
            }
            give(&host, task);
            let reboots = follow(&host, name, &upgrade_spec);
            (reboots, (work == Kind::Upgrade || !reboots).then(|| report(&host).check).flatten())
        };
        fail(&["old"]);
        assert_eq!(poll(), (true, (work == Kind::Upgrade).then_some(Check::Pending)), "{name} {work:?}");
        host.put("/usr/lib/os-release", &format!("IMAGE_VERSION={NEW}\n"));
        host.put("/proc/sys/kernel/random/boot_id", "next");
        fail(&["old", "new"]);
        assert_eq!(poll(), (false, Some(Check::NewFaults(vec!["new (service)".into()]))), "{name} {work:?}");
        fail(&["old"]);
        assert_eq!(poll(), (false, Some(Check::NewFaults(vec![]))), "{name} {work:?}");
    }
}

#[test]
fn an_update_without_the_patch_that_an_external_etcd_needs_is_not_staged() {
    let host = node("etcd1");
    host.etcd_version.replace("3.6.8".into());
    machine_follows(&host, "etcd1", upgrade_spec(), Task::Stage);
    let report = host.text(UPGRADE_REPORT).expect("a report");
    assert!(report.contains("the update does not contain etcd_3.6.11"), "{report}");
    assert!(host.list(STAGED.as_ref()).expect("no folder").is_empty());
}

#[test]
fn an_external_etcd_that_does_not_come_with_its_patch_runs_the_images_program_again() {
    let (host, mut upgrade_spec) = (node("etcd1"), upgrade_spec());
    host.etcd_version.replace("3.6.8".into());
    add_file(&host, &mut upgrade_spec, "etcd_3.6.11", "more");
    machine_follows(&host, "etcd1", upgrade_spec, Task::Etcd);
    let report = host.text(UPGRADE_REPORT).expect("a report");
    assert!(report.contains("--unit etcd"), "{report}");
    assert_eq!(host.list(ETCD_PATCHES.as_ref()).expect("a list"), ["staged"]);
    assert!(host.run(&Command::query("systemctl", ["is-active", "etcd.service"])).is_ok());
}

fn add_file(host: &Fake, upgrade_spec: &mut UpgradeSpec, name: &str, content: &str) {
    let path = format!("/fake/web/{URL}/SHA256SUMS");
    let list = format!("{}{}  {name}\n", host.text(&path).unwrap(), sha256(content.as_bytes()));
    host.put(&path, &list);
    host.put(&format!("/fake/web/{URL}/{name}"), content);
    upgrade_spec.plan.update_mut().unwrap().source.sums = sha256(list.as_bytes());
}

/// Whatever was cut off is done at the next look, and no worker boots the new image before its kubeadm ran.
#[test]
fn a_power_cut_anywhere_is_gone_over() {
    let upgrade_spec = upgrade_spec();
    for (name, last) in [("cp1", Task::Etcd), ("cp1", Task::Kubeadm), ("w1", Task::Boot)] {
        let first = if last == Task::Kubeadm { rebooted_control_plane() } else { node(name) };
        give(&first, last);
        let total = {
            let host = first.clone();
            let before = host.effects();
            follow(&host, name, &upgrade_spec);
            host.effects() - before
        };
        for (n, cut) in (1..=total).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
            let host = first.clone();
            host.cut_power_at(n, cut);
            follow(&host, name, &upgrade_spec);
            assert!(host.was_cut(), "{name}: effect {n} of {total}");
            assert!(host.armed().is_none() || kubernetes(&host).as_deref() == Some("\"v1.37.2\""));
            reboot_and_recover(&host).unwrap();
            if name == "w1" && host.armed().is_some() {
                continue;
            }
            follow(&host, name, &upgrade_spec);
            if name == "w1" {
                assert_eq!(host.armed().as_deref(), Some(NEW), "{name}, {cut:?} effect {n}");
                continue;
            }
            assert!(host.text(API_SERVER_MANIFEST).is_some(), "{name}, {cut:?} effect {n}");
            let report = report(&host);
            assert!(report.failed.is_none(), "{name}, {cut:?} effect {n}: {report:?}");
            assert_eq!(format!("{:?}", report.done), format!("{last:?}"), "{name}, {cut:?} effect {n}");
        }
    }
}

/// The process can be killed at any effect without a reboot. systemd then runs `kindling after-maintain`.
#[test]
fn a_killed_task_does_not_leave_the_kubelet_stopped() {
    let is_running =
        |host: &Fake| host.run(&Command::query("systemctl", ["is-active", "kubelet.service"])).is_ok();
    for task in [Task::Etcd, Task::Boot] {
        let (first, mut recovered) = (node("cp1"), 0);
        give(&first, task);
        for n in 1.. {
            let host = first.clone();
            host.cut_power_at(n, Cut::Before);
            follow(&host, "cp1", &upgrade_spec());
            if !host.was_cut() {
                break;
            }
            host.keep_running();
            recovered += usize::from(!is_running(&host));
            kubelet_guard::recover(&host).unwrap();
            assert!(is_running(&host), "{task:?}, effect {n}");
        }
        assert!(recovered > 0, "{task:?} never stopped the kubelet");
    }
}

#[test]
fn kubeadm_is_retried_only_after_a_failed_health_check_or_a_failed_request() {
    let unwell = "error execution phase preflight: [ERROR CreateJob]: Job did not complete in 1m0s";
    let reset =
        "error execution phase kubelet-config: error patching Node: read tcp: read: connection reset by peer";
    let request =
        r#"[upgrade] FATAL: failed to get component configs: Get "https://api:6443/api/v1?timeout=10s""#;
    let slow =
        format!("{request}: net/http: request canceled (Client.Timeout exceeded while awaiting headers)");
    let expired = format!("{request}: context deadline exceeded");
    for (message, is_retried) in [
        (unwell, true),
        (reset, true),
        (&format!("{request}: dial tcp 10.0.0.11:6443: connect: connection refused"), true),
        (&slow, true),
        (&expired, true),
        ("error execution phase upload-config: etcdserver: leader changed", true),
        ("error execution phase control-plane", false),
        ("error execution phase control-plane: context deadline exceeded", false),
    ] {
        let host = rebooted_control_plane();
        host.kubeadm_fails.borrow_mut().insert("upgrade".into(), format!("error: {message}"));
        give(&host, Task::Kubeadm);
        follow(&host, "cp1", &upgrade_spec());
        assert_eq!(report(&host).done == Done::Kubeadm, is_retried, "{:?}", report(&host));
    }
}

#[test]
fn nothing_begins_that_would_fill_the_disk() {
    for (task, free, cause) in
        [(Task::Stage, 12, "for the image"), (Task::Kubeadm, 2, "for kubeadm's backups")]
    {
        let (host, upgrade_spec) =
            (if task == Task::Kubeadm { rebooted_control_plane() } else { node("cp1") }, upgrade_spec());
        let state = || (host.text(API_SERVER_MANIFEST), host.list(STAGED.as_ref()).expect("a list"));
        let before = state();
        host.free.set(free << 30);
        give(&host, task);
        follow(&host, "cp1", &upgrade_spec);
        let failed = report(&host).failed.expect("there is no room");
        assert!(failed.contains(cause) && failed.contains("a larger disk"), "{failed}");
        assert_eq!(state(), before);
    }
}

#[test]
fn an_image_that_turns_out_too_large_is_removed_again() {
    let (host, mut upgrade_spec) = (node("w1"), upgrade_spec());
    add_file(&host, &mut upgrade_spec, &format!("kindling_{NEW}.images.tar.gz"), "more");
    host.put(&format!("{ARCHIVES}/operators.tar"), "theirs");
    give(&host, Task::Stage);
    follow(&host, "w1", &upgrade_spec);
    let failed = report(&host).failed.expect("there is no room");
    assert!(failed.contains("for the next part of the image"), "{failed}");
    assert_eq!(host.list(ARCHIVES.as_ref()).expect("a list"), ["operators.tar"]);
}

#[test]
fn a_node_that_runs_the_old_image_again_says_so_once_and_tries_anew_when_it_is_resumed() {
    let (host, mut upgrade_spec) = (node("w1"), upgrade_spec());
    give(&host, Task::Boot);
    assert!(follow(&host, "w1", &upgrade_spec));
    // The loader gave the new one up.
    host.boot();
    assert!(!follow(&host, "w1", &upgrade_spec));
    let failed = report(&host).failed.expect("it fell back");
    assert!(failed.contains("was rolled back automatically"), "{failed}");
    upgrade_spec.attempt = 2;
    assert!(follow(&host, "w1", &upgrade_spec), "retrying the reboot into the new image");
}

#[test]
fn a_slot_that_runs_again_has_what_it_worked_with_also_when_the_power_is_cut() {
    const CHECKPOINT: &str = "/var/lib/kubelet/cpu_manager_state";
    let first = node("w1");
    let flags = first.text(KUBEADM_FLAGS);
    let boot = |image: &str| {
        first.put("/usr/lib/os-release", &format!("IMAGE_VERSION=\"{image}\"\n"));
        first.boot();
    };
    give(&first, Task::Boot);
    assert!(follow(&first, "w1", &upgrade_spec()));
    first.put(KUBEADM_FLAGS, "KUBELET_KUBEADM_ARGS=\"--of-the-new-version\"\n");
    first.put(CHECKPOINT, "of the new version");
    boot(NEW);
    reboot_and_recover(&first).unwrap();
    assert!(first.text(CHECKPOINT).is_some() && kubernetes(&first).as_deref() == Some("\"v1.37.2\""));
    boot("1.36.3-1");
    for (n, cut) in (1..).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
        let host = first.clone();
        host.cut_power_at(n, cut);
        let is_past_the_end = restore_slot(&host).is_ok();
        reboot_and_recover(&host).unwrap();
        assert_eq!((&host.text(KUBEADM_FLAGS), host.text(CHECKPOINT)), (&flags, None), "{cut:?} effect {n}");
        assert_eq!(kubernetes(&host).as_deref(), Some("\"v1.36.3\""), "{cut:?} effect {n}");
        if is_past_the_end {
            break;
        }
    }
}

#[test]
fn uploaded_update_is_verified_staged_and_removed() {
    let directory = model::paths::UPLOADED_UPDATE;
    for (kernel, failure) in [
        (Some("a kernel"), None),
        (Some("another"), Some("checksum mismatch")),
        (None, Some("has not been uploaded")),
    ] {
        let (host, mut upgrade_spec) = (node("cp1"), upgrade_spec());
        upgrade_spec.plan.update_mut().unwrap().source.url = format!("file://{directory}");
        host.put(&format!("{directory}/SHA256SUMS"), &list());
        kernel.inspect(|text| host.put(&format!("{directory}/kindling_{NEW}.efi"), text));
        give(&host, Task::Stage);
        follow(&host, "cp1", &upgrade_spec);
        match (report(&host).failed, failure) {
            (Some(error), Some(expected)) => assert!(error.contains(expected), "{error}"),
            (error, expected) => assert_eq!(error.as_deref(), expected),
        }
        assert_eq!(host.list(STAGED.as_ref()).unwrap().is_empty(), failure.is_some());
        assert!(host.list(directory.as_ref()).unwrap().is_empty());
    }
}
