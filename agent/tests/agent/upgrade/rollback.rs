//! A node's tasks in a rollback.

use super::*;

/// The order by which the cluster goes back where kubeadm has changed some control planes.
fn way_back(upgrade_spec: &UpgradeSpec) -> UpgradeSpec {
    let Plan { from, kubernetes, .. } = upgrade_spec.plan;
    let plan = Plan {
        id: "b".into(),
        image: "1.36.3-1".into(),
        from: kubernetes,
        kubernetes: from,
        etcd: None,
        is_rollback: true,
        ..upgrade_spec.plan.clone()
    };
    UpgradeSpec { plan, ..upgrade_spec.clone() }
}

#[test]
fn a_control_plane_goes_back_over_kubeadm_also_when_the_power_is_cut() {
    let (first, upgrade_spec) = (node("cp1"), upgrade_spec());
    let manifests = || [API_SERVER_MANIFEST, ETCD_MANIFEST].map(|path| first.text(path));
    let (before, flags) = (manifests(), first.text(KUBEADM_FLAGS));
    give(&first, Task::Kubeadm);
    assert!(!follow(&first, "cp1", &upgrade_spec));
    assert_eq!(kubernetes(&first).as_deref(), Some("\"v1.37.2\""));
    assert_ne!(manifests(), before);
    first.put(KUBEADM_FLAGS, "KUBELET_KUBEADM_ARGS=\"--new-flag\"\n");
    let back = way_back(&upgrade_spec);
    give_of(&first, "b", Task::Kubeadm);
    let alone = first.clone();
    follow(&alone, "cp1", &back);
    assert!(
        report(&alone).failed.unwrap().starts_with("etcd would lose quorum without the member at 10.0.0.11")
    );
    assert_eq!(alone.text(ETCD_MANIFEST), first.text(ETCD_MANIFEST));
    first.cluster_is_up.set(true);
    // Too little for the way forward.
    first.free.set(1 << 30);
    let total = {
        let host = first.clone();
        let begun = host.effects();
        follow(&host, "cp1", &back);
        host.effects() - begun
    };
    let cuts = (1..=total).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]);
    for (n, cut) in cuts.map(|(n, cut)| (n, Some(cut))).chain([(0, None)]) {
        let host = first.clone();
        if let Some(cut) = cut {
            host.cut_power_at(n, cut);
            follow(&host, "cp1", &back);
            reboot_and_recover(&host).unwrap();
        }
        assert!(!follow(&host, "cp1", &back), "it needs no other image");
        let report = report(&host);
        assert!(report.plan == "b" && report.failed.is_none(), "{cut:?} effect {n}: {report:?}");
        assert_eq!(format!("{:?}", report.done), "Kubeadm", "{cut:?} effect {n}");
        assert_eq!(kubernetes(&host).as_deref(), Some("\"v1.36.3\""), "{cut:?} effect {n}");
        assert_eq!([API_SERVER_MANIFEST, ETCD_MANIFEST].map(|path| host.text(path)), before);
        assert_eq!(host.text(KUBEADM_FLAGS), flags, "{cut:?} effect {n}");
        let version = host.cluster.borrow().kubernetes.map(|version| version.to_string());
        assert_eq!(version.as_deref(), Some("v1.36.3"), "{cut:?} effect {n}");
    }
}

/// The power went when kubeadm was through, and before the node had said so.
#[test]
fn a_turn_that_is_done_twice_keeps_the_way_back() {
    let (host, upgrade_spec) = (node("cp1"), upgrade_spec());
    let before = host.text(API_SERVER_MANIFEST);
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec);
    host.cluster.borrow_mut().node_says.remove("annotations kindling/upgrade");
    follow(&host, "cp1", &upgrade_spec);
    host.cluster_is_up.set(true);
    give_of(&host, "b", Task::Kubeadm);
    follow(&host, "cp1", &way_back(&upgrade_spec));
    assert_eq!(host.text(API_SERVER_MANIFEST), before);
}

/// kubeadm failed on the last control plane, but after its etcd.
#[test]
fn no_control_plane_goes_back_once_all_of_etcd_has_the_next_version() {
    let (host, upgrade_spec) = (node("cp1"), upgrade_spec());
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec);
    host.etcd_cluster_version.replace("3.7.0".into());
    let state = || (host.text(ETCD_MANIFEST), host.cluster.borrow().kubernetes);
    let before = state();
    give_of(&host, "b", Task::Kubeadm);
    follow(&host, "cp1", &way_back(&upgrade_spec));
    let failed = report(&host).failed.expect("it is refused");
    assert!(failed.contains("all etcd members have already run version 3.7"), "{failed}");
    assert_eq!(state(), before);
}

/// It has nothing to put back, and says at once that it is through.
#[test]
fn a_control_plane_that_kubeadm_has_not_reached_stays_as_it_is() {
    let (host, upgrade_spec) = (node("cp1"), upgrade_spec());
    let back = way_back(&upgrade_spec);
    assert!(!follow(&host, "cp1", &back));
    give_of(&host, "b", Task::Kubeadm);
    let begun = host.log.borrow().len();
    assert!(!follow(&host, "cp1", &back));
    assert_eq!(format!("{:?}", report(&host).done), "Kubeadm");
    assert!(!host.log.borrow()[begun..].iter().any(|line| line.contains("kubeadm upgrade")));
}

#[test]
fn the_way_back_fetches_nothing_and_takes_the_image_before() {
    let (host, mut upgrade_spec) = (node("w1"), upgrade_spec());
    upgrade_spec.plan = Plan {
        image: "1.36.3-0".into(),
        is_rollback: true,
        kubernetes: upgrade_spec.plan.from,
        ..upgrade_spec.plan
    };
    assert!(!follow(&host, "w1", &upgrade_spec));
    assert_eq!(format!("{:?}", report(&host).done), "Staged");
    give(&host, Task::Boot);
    assert!(follow(&host, "w1", &upgrade_spec));
    assert_eq!(host.armed().as_deref(), Some("1.36.3-0"));
    let changes = ["kubeadm upgrade", "slot stage", "slot arm"];
    assert!(!host.log.borrow().iter().any(|line| changes.iter().any(|change| line.contains(change))));
}

#[test]
fn worker_rolls_back_a_patch_version_without_kubeadm() {
    let (host, mut upgrade_spec) = (node("w1"), upgrade_spec());
    let kubernetes_before = "v1.36.2".parse().unwrap();
    upgrade_spec.plan = Plan {
        image: "1.36.2-1".into(),
        is_rollback: true,
        kubernetes: kubernetes_before,
        ..upgrade_spec.plan
    };
    give(&host, Task::Boot);
    assert!(follow(&host, "w1", &upgrade_spec));
    assert_eq!(kubernetes(&host).as_deref(), Some("\"v1.36.2\""));
    assert!(!host.log.borrow().iter().any(|line| line.contains("kubeadm upgrade")));
}
