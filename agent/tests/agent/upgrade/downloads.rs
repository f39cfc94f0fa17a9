//! A node downloads only those files of an update that it needs, and verifies them.

use serde_json::json;

use super::*;
use model::paths::FETCHED;
use model::update::{ArchiveList, Offer};
use model::upgrade::Done;
use node::system::images::{self, PIN};
use node::system::update_files;

const BUNDLE: &str = "kindling_1.37.2-1.images.tar.gz";
const PROXY: &str = "registry.k8s.io/kube-proxy:v1.37.2";
const API_SERVER: &str = "registry.k8s.io/kube-apiserver:v1.37.2";
const OPERATORS_ETCD: &str = "example.org/etcd:3.5";
const ETCD_PATCH: &str = "registry.k8s.io/etcd:3.6.11-0";

fn archive_url(image: &str) -> String {
    format!("/fake/web/{URL}/image_{}.tar", sha256(image.as_bytes()))
}

/// Publishes an update with four archives. On the fake host, an archive's content and an image's digest are its name.
fn with_archives(host: &Fake) -> UpgradeSpec {
    let archives = [PROXY, API_SERVER, OPERATORS_ETCD, ETCD_PATCH].map(|name| {
        host.put(&archive_url(name), name);
        let digest = (name != ETCD_PATCH).then_some(name);
        json!({ "sha256": sha256(name.as_bytes()), "images": [{ "name": name, "digest": digest }] })
    });
    let (mut upgrade_spec, list) = (upgrade_spec(), json!({ "version": 1, "archives": archives }));
    add_file(host, &mut upgrade_spec, &format!("kindling_{NEW}.archives.json"), &list.to_string());
    for absent in [BUNDLE, "etcd_3.6.11"] {
        add_file(host, &mut upgrade_spec, absent, "");
        host.remove(format!("/fake/web/{URL}/{absent}").as_ref()).unwrap();
    }
    give(host, Task::Stage);
    upgrade_spec
}

/// Stages the update, and returns the images that were imported.
fn imported(host: &Fake, name: &str, upgrade_spec: &UpgradeSpec) -> Vec<&'static str> {
    follow(host, name, upgrade_spec);
    let Report { done, failed, .. } = report(host);
    assert_eq!((done, failed), (Done::Staged, None));
    let is_pinned = |image: &&str| {
        let stored = format!("image_{}", sha256(image.as_bytes()));
        host.disk.borrow().images.get(&stored).is_some_and(|labels| labels.contains(PIN))
    };
    [PROXY, API_SERVER, OPERATORS_ETCD, ETCD_PATCH].into_iter().filter(is_pinned).collect()
}

#[test]
fn node_imports_only_the_images_of_its_role() {
    for (name, has_etcd_patch, expected) in [
        ("w1", true, &[PROXY, OPERATORS_ETCD][..]),
        ("cp1", true, &[PROXY, API_SERVER, OPERATORS_ETCD, ETCD_PATCH]),
        ("cp1", false, &[PROXY, API_SERVER, OPERATORS_ETCD]),
    ] {
        let host = node(name);
        let mut upgrade_spec = with_archives(&host);
        upgrade_spec.plan.update_mut().unwrap().etcd.take_if(|_| !has_etcd_patch);
        assert_eq!(imported(&host, name, &upgrade_spec), expected, "{name}");
        assert!(host.list(FETCHED.as_ref()).unwrap().is_empty());
    }
}

#[test]
fn image_that_the_node_has_is_pinned_instead_of_downloaded() {
    for (label, is_complete) in [(PIN, true), ("kindling/system=true", true), ("interrupted=import", false)] {
        let host = node("w1");
        let upgrade_spec = with_archives(&host);
        host.disk.borrow_mut().images.insert(PROXY.into(), [label.into()].into());
        assert_eq!(imported(&host, "w1", &upgrade_spec).contains(&PROXY), !is_complete, "{label}");
        assert_eq!(host.disk.borrow().images[PROXY].contains(PIN), is_complete, "{label}");
    }
}

#[test]
fn bundle_replaces_a_missing_archive_but_not_a_changed_one() {
    for (content, expected) in [(None, BUNDLE), (Some("another image"), "checksum mismatch")] {
        let host = node("w1");
        let upgrade_spec = with_archives(&host);
        host.remove(archive_url(PROXY).as_ref()).unwrap();
        content.inspect(|text| host.put(&archive_url(PROXY), text));
        follow(&host, "w1", &upgrade_spec);
        let failed = report(&host).failed.expect("the server has no bundle either");
        assert!(failed.contains(expected), "{failed}");
    }
}

#[test]
fn upload_has_only_the_needed_files_and_none_after_staging() {
    let (host, spec) = (node("w1"), spec("w1@v1.36.3"));
    let upgrade_spec = with_archives(&host);
    let list = host.text(&format!("/fake/web/{URL}/kindling_{NEW}.archives.json")).unwrap();
    let files = ["kernel", BUNDLE, "etcd_3.6.11"].map(String::from).into();
    let offer = Offer { image: NEW.into(), files, archives: ArchiveList::parse(&list), etcd: None };
    let selected = |offer: &Offer| update_files::to_upload(&host, &spec, offer).unwrap();
    let [proxy, own] = [PROXY, OPERATORS_ETCD].map(|it| format!("image_{}.tar", sha256(it.as_bytes())));
    assert_eq!(selected(&offer), ["kernel", &proxy, &own]);
    assert_eq!(selected(&Offer { archives: None, ..offer.clone() }), ["kernel", BUNDLE]);
    imported(&host, "w1", &upgrade_spec);
    assert!(selected(&offer).is_empty());
}

#[test]
fn power_cut_during_the_imports_loses_no_image() {
    let first = node("w1");
    let upgrade_spec = with_archives(&first);
    let uncut = first.clone();
    follow(&uncut, "w1", &upgrade_spec);
    let effects = 1..=uncut.effects() - first.effects();
    for (n, cut) in effects.flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
        let host = first.clone();
        host.cut_power_at(n, cut);
        follow(&host, "w1", &upgrade_spec);
        assert!(host.was_cut(), "effect {n}");
        reboot_and_recover(&host).unwrap();
        assert_eq!(imported(&host, "w1", &upgrade_spec), [PROXY, OPERATORS_ETCD], "{cut:?} effect {n}");
        let layer = format!("/var/lib/containerd/image_{}", sha256(PROXY.as_bytes()));
        assert_eq!(host.text(&layer).as_deref(), Some("a layer\n"), "{cut:?} effect {n}");
    }
}

#[test]
fn damaged_file_is_refused_until_it_is_copied_again() {
    let (host, kernel) = (node("w1"), format!("/fake/web/{URL}/kindling_{NEW}.efi"));
    let intact = host.text(&kernel).unwrap();
    host.put(&kernel, "another kernel");
    give(&host, Task::Stage);
    assert!(!follow(&host, "w1", &upgrade_spec()));
    let failed = report(&host).failed.expect("the file should be refused");
    assert!(failed.contains("has changed since the upgrade started, or is damaged"), "{failed}");
    assert!(failed.contains("copy the file again and run `kindling rollout resume SOURCE`"), "{failed}");
    assert!(host.list(STAGED.as_ref()).unwrap().is_empty());

    host.put(&kernel, &intact);
    assert!(!follow(&host, "w1", &UpgradeSpec { attempt: 2, ..upgrade_spec() }));
    let Report { done, failed, .. } = report(&host);
    assert_eq!((done, failed), (Done::Staged, None));
}

#[test]
fn reserve_of_a_system_container_does_not_depend_on_the_size_of_the_hosts_disk() {
    // The fake host's disk has 100 GB.
    for (is_container, free_gib, fits) in [(false, 5, false), (true, 5, true), (true, 3, false)] {
        let host = node("w1");
        if is_container {
            host.put(node::system::facts::IN_CONTAINER, "systemd-nspawn\n");
        }
        host.free.set(free_gib << 30);
        give(&host, Task::Stage);
        follow(&host, "w1", &upgrade_spec());
        let Report { done, failed, .. } = report(&host);
        assert_eq!(done == Done::Staged, fits, "{is_container}, {free_gib} GiB: {failed:?}");
        assert_eq!(failed.is_some_and(|why| why.starts_with("not enough disk space")), !fits);
    }
}

#[test]
fn staged_image_survives_a_reboot_and_the_upgrade_needs_no_download() {
    let host = node("cp1");
    let stored = include_str!("../../data/update/plan-5.json");
    let plan = Plan { id: "s".into(), ..upgrade_spec().plan }.stage_only(&["cp1".into()]);
    assert_eq!(serde_json::from_str::<Plan>(stored).unwrap(), plan);
    give_of(&host, "s", Task::Stage);
    assert!(!follow(&host, "cp1", &UpgradeSpec { plan, ..upgrade_spec() }));
    assert_eq!(report(&host).done, Done::Staged);
    assert!(host.armed().is_none() && host.list(SNAPSHOTS.as_ref()).unwrap().is_empty());

    reboot_and_recover(&host).unwrap();
    host.remove("/fake/web".as_ref()).unwrap();
    give(&host, Task::Stage);
    follow(&host, "cp1", &upgrade_spec());
    let Report { plan, done, failed, .. } = report(&host);
    assert_eq!((plan.as_str(), done, failed), ("a", Done::Staged, None));
    assert!(
        !host.list(SNAPSHOTS.as_ref()).unwrap().is_empty(),
        "the snapshot is taken just before the upgrade"
    );
}

/// Stages an update on a control plane node that already has kube-proxy's image, and then deletes that image.
fn with_lost_image() -> (Fake, UpgradeSpec) {
    let host = node("cp1");
    let upgrade_spec = with_archives(&host);
    host.disk.borrow_mut().images.insert(PROXY.into(), [PIN.into()].into());
    assert!(!imported(&host, "cp1", &upgrade_spec).contains(&PROXY));
    host.disk.borrow_mut().images.remove(PROXY);
    host.log.take();
    (host, upgrade_spec)
}

fn has_run(host: &Fake, command: &str) -> bool {
    host.log.borrow().iter().any(|line| line.starts_with("run ") && line.contains(command))
}

#[test]
fn deleted_container_image_is_imported_before_the_next_task() {
    let (host, upgrade_spec) = with_lost_image();
    let offer = Offer { image: NEW.into(), files: vec![], archives: None, etcd: None };
    let archive = format!("image_{}.tar", sha256(PROXY.as_bytes()));
    assert_eq!(update_files::to_upload(&host, &spec("cp1@v1.36.3"), &offer).unwrap(), [archive.as_str()]);
    give(&host, Task::Etcd);
    follow(&host, "cp1", &upgrade_spec);
    assert_eq!(report(&host).done, Done::Etcd);
    assert!(has_run(&host, &archive) && !has_run(&host, "kindling-slot stage"), "{:?}", host.log);
}

#[test]
fn deleted_container_image_is_pulled_or_stops_the_task_if_the_update_is_gone() {
    let (host, upgrade_spec) = with_lost_image();
    let etcd = host.text(ETCD_MANIFEST);
    host.remove(archive_url(PROXY).as_ref()).unwrap();
    give(&host, Task::Etcd);
    let with_registry = host.clone();
    with_registry.put("/fake/registry", "");
    follow(&with_registry, "cp1", &upgrade_spec);
    assert!(
        report(&with_registry).done == Done::Etcd && has_run(&with_registry, &format!("crictl pull {PROXY}"))
    );

    follow(&host, "cp1", &upgrade_spec);
    let failed = report(&host).failed.expect("nothing provides the image");
    assert!(failed.contains(PROXY) && failed.contains("kindling rollout resume SOURCE"), "{failed}");
    assert_eq!(host.text(ETCD_MANIFEST), etcd);
    host.put(&archive_url(PROXY), PROXY);
    follow(&host, "cp1", &UpgradeSpec { attempt: 2, ..upgrade_spec });
    assert_eq!(report(&host).done, Done::Etcd);
}

#[test]
fn failed_staging_of_another_image_discards_the_staged_one() {
    let host = node("w1");
    give(&host, Task::Stage);
    follow(&host, "w1", &upgrade_spec());
    assert!(update_files::is_staged(&host, NEW).unwrap());
    let mut plan = Plan { id: "b".into(), ..upgrade_spec().plan };
    plan.update_mut().unwrap().image = "1.37.2-2".into();
    host.free.set(0);
    give_of(&host, "b", Task::Stage);
    follow(&host, "w1", &UpgradeSpec { plan, ..upgrade_spec() });
    assert!(report(&host).failed.is_some() && !update_files::is_staged(&host, NEW).unwrap());
}

#[test]
fn node_asks_for_an_upload_if_an_abort_discards_its_staged_image() {
    for (desired_state, is_kept) in [(DesiredState::Run, true), (DesiredState::Abort, false)] {
        let (host, spec) = (node("w1"), spec("w1@v1.36.3"));
        give(&host, Task::Stage);
        follow(&host, "w1", &upgrade_spec());
        let mut data = stored(&UpgradeSpec { desired_state, ..upgrade_spec() });
        let done = upgrade::set_status(model::upgrade::Phase::Done, "").data;
        data.extend(done.into_iter().filter_map(|(key, value)| Some((key, value?))));
        host.cluster.borrow_mut().upgrade = Some(data);
        let files = vec![format!("kindling_{NEW}.efi")];
        let offer = Offer { image: NEW.into(), files, archives: None, etcd: None };
        let wanted = node::rollout::node::stage::select_upload(&host, &spec, &offer).unwrap();
        assert_eq!((wanted.is_empty(), update_files::is_staged(&host, NEW).unwrap()), (is_kept, is_kept));
    }
}

#[test]
fn killed_import_loses_its_lease_and_other_leases_stay() {
    let host = node("w1");
    let lease =
        |id: &str| format!("{id} 2030-01-01T00:00:00Z containerd.io/gc.expire=2030-01-02T00:00:00Z\n");
    let before = format!("ID CREATED AT LABELS\n{}", lease("1-pull"));
    host.put("/fake/leases", &before);
    let disk_fills = || {
        host.put("/fake/leases", &format!("{before}{}sandbox 2030-01-01T00:00:00Z -\n", lease("2-import")));
        Err(host::error::StepError::permanent("not enough disk space", ""))
    };
    images::import_file(&host, "/var/large.tar", true, &disk_fills).expect_err("the check fails");
    let log = host.log.take();
    let deleted =
        Vec::from_iter(log.iter().filter_map(|line| Some(line.split_once("leases delete --sync ")?.1)));
    assert_eq!(deleted, ["2-import"]);
}
