//! A node downloads only those files of an update that it needs, and verifies them.

use serde_json::json;

use super::*;
use model::upgrade::Done;

/// Stages an update whose server lacks the file `absent`. Returns whether the node tried to download that file.
fn needs(host: &Fake, mut upgrade_spec: UpgradeSpec, absent: &str, image_list: Option<&str>) -> bool {
    let host = &host.clone();
    add_file(host, &mut upgrade_spec, absent, "");
    host.remove(format!("/fake/web/{URL}/{absent}").as_ref()).unwrap();
    if let Some(text) = image_list {
        add_file(host, &mut upgrade_spec, &format!("kindling_{NEW}.images.json"), text);
    }
    give(host, Task::Stage);
    follow(host, "w1", &upgrade_spec);
    let Report { done, failed, .. } = report(host);
    assert_eq!(done == Done::Staged, failed.is_none());
    failed.inspect(|why| assert!(why.contains(absent), "{why}")).is_some()
}

#[test]
fn container_images_are_downloaded_unless_all_are_present_and_pinned() {
    const NAME: &str = "registry.test/pause:1";
    let (host, with_etcd_patch) = (node("w1"), upgrade_spec());
    let plain = UpgradeSpec { plan: Plan { etcd: None, ..upgrade_spec().plan }, ..upgrade_spec() };
    let bundle = &format!("kindling_{NEW}.images.tar.gz");
    // On the fake host, an image's digest is its name.
    let list = |version: u32, digest: &str| {
        json!({ "version": version, "images": [{ "name": NAME, "digest": digest }] }).to_string()
    };
    let current = Some(list(1, NAME));
    assert!(needs(&host, plain.clone(), bundle, current.as_deref()), "the image is missing");
    host.disk.borrow_mut().images.insert(NAME.into(), Default::default());
    assert!(needs(&host, plain.clone(), bundle, current.as_deref()), "the kubelet may delete the image");
    host.disk.borrow_mut().images.insert(NAME.into(), [node::system::images::PIN.into()].into());
    assert!(!needs(&host, plain.clone(), bundle, current.as_deref()));

    assert!(needs(&host, with_etcd_patch, bundle, current.as_deref()));
    for other in [Some(list(1, "sha256:other")), Some(list(2, NAME)), Some("{".into()), None] {
        assert!(needs(&host, plain.clone(), bundle, other.as_deref()), "{other:?}");
    }
}

#[test]
fn etcd_binary_is_not_downloaded_by_a_worker() {
    assert!(!needs(&node("w1"), upgrade_spec(), "etcd_3.6.11", None));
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
