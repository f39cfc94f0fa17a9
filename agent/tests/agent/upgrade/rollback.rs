//! A node's tasks in a rollback.

use super::control_plane::versions;
use super::*;

fn rollback(image: &str, from: &str) -> UpgradeSpec {
    let plan = Plan::new("b", format!("v{}", &image[..6]).parse().unwrap(), rollback_to(image, from));
    UpgradeSpec { plan, ..upgrade_spec() }
}

fn has_run(host: &Fake, command: &str) -> bool {
    host.log.borrow().iter().any(|line| line.contains(command))
}

#[test]
fn control_plane_node_returns_to_the_previous_minor_version_in_its_reboot() {
    let (host, rollback) = (rebooted_control_plane(), rollback(OLD, "v1.37.2"));
    host.etcd_cluster_version.replace("3.6.0".into());
    let upgraded = versions(&host);
    give_of(&host, "b", Task::Kubeadm);
    assert!(!follow(&host, "cp1", &rollback));
    assert_eq!(report(&host).done, Done::Kubeadm);
    give_of(&host, "b", Task::Boot);
    assert!(follow(&host, "cp1", &rollback));
    assert_eq!((host.armed().as_deref(), versions(&host)), (Some(OLD), upgraded));
    select_image(&host, OLD);
    reboot_and_recover(&host).unwrap();
    assert_eq!(versions(&host), "v1.36.3 3.6.0-0 v1.36.3 v1.36.3");
    assert!(!has_run(&host, "kubeadm upgrade"));
}

#[test]
fn minor_rollback_is_refused_after_kubeadm() {
    let host = rebooted_control_plane();
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec());
    give_of(&host, "b", Task::Kubeadm);
    follow(&host, "cp1", &rollback(OLD, "v1.37.2"));
    assert!(report(&host).failed.unwrap().contains("kubeadm has already upgraded the cluster"));
    assert_eq!(host.cluster.borrow().kubernetes, Some(upgrade_spec().plan.kubernetes));
}

/// Release 0.5.0 leaves no record of the version switch, and its agent renders nothing at its boot.
#[test]
fn patch_upgrade_by_release_0_5_is_rolled_back_before_the_reboot_also_when_the_power_is_cut() {
    let (first, rollback) = (node("cp1"), rollback("1.36.2-1", "v1.36.3"));
    let saved = r#"{"image": "1.36.2-1", "kubernetes": "v1.36.3", "files": {}}"#;
    first.put(model::paths::SLOT_KEPT, saved);
    give_of(&first, "b", Task::Kubeadm);
    follow(&first, "cp1", &rollback);
    assert_eq!(first.cluster.borrow().kubernetes, Some(rollback.plan.kubernetes));
    give_of(&first, "b", Task::Boot);
    for (n, cut) in (1..).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
        let host = first.clone();
        host.cut_power_at(n, cut);
        follow(&host, "cp1", &rollback);
        let is_past_the_end = !host.was_cut();
        reboot_and_recover(&host).unwrap();
        assert!(host.armed().is_some() || follow(&host, "cp1", &rollback), "{cut:?} effect {n}");
        assert_eq!(versions(&host), "v1.36.2 3.6.0-0 none v1.36.2", "{cut:?} effect {n}");
        assert_eq!(host.text(model::paths::SLOT_KEPT), None);
        if is_past_the_end {
            break;
        }
    }
}

#[test]
fn rollback_downloads_nothing_and_boots_the_previous_image() {
    let (host, rollback) = (node("w1"), rollback("1.36.3-0", "v1.36.3"));
    assert!(!follow(&host, "w1", &rollback));
    assert_eq!(report(&host).done, Done::Staged);
    give_of(&host, "b", Task::Boot);
    assert!(follow(&host, "w1", &rollback));
    assert_eq!(host.armed().as_deref(), Some("1.36.3-0"));
    assert!(!["kubeadm upgrade", "slot stage", "slot arm"].iter().any(|it| has_run(&host, it)));
}

#[test]
fn worker_rolls_back_a_patch_version_without_kubeadm() {
    let host = node("w1");
    give_of(&host, "b", Task::Boot);
    assert!(follow(&host, "w1", &rollback("1.36.2-1", "v1.36.3")));
    assert_eq!(kubernetes(&host).as_deref(), Some("\"v1.36.2\""));
    assert!(!has_run(&host, "kubeadm upgrade"));
}
