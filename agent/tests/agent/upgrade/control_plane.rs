//! A control plane node changes its Kubernetes version during its boot, in both directions.

use model::paths::VERSION_SWITCH;
use node::rollout::node::version_switch::{Switch, check_finished, finish};

use super::*;

const CHECKPOINT: &str = "/var/lib/kubelet/cpu_manager_state";

/// Returns the versions in the manifests of the API server and of etcd, in the kubelet's flags and in the role file.
pub(super) fn versions(host: &Fake) -> String {
    let tag = |path| node::system::manifest::tag(&host.text(path).unwrap()).unwrap();
    let flags = host.text(KUBEADM_FLAGS).unwrap();
    let flags = flags.split("--of=").nth(1).unwrap_or("none").trim_end_matches(['"', '\n']);
    format!(
        "{} {} {flags} {}",
        tag(API_SERVER_MANIFEST),
        tag(ETCD_MANIFEST),
        kubernetes(host).unwrap().trim_matches('"')
    )
}

fn armed() -> Fake {
    let host = node("cp1");
    for task in [Task::Etcd, Task::Boot] {
        give(&host, task);
        follow(&host, "cp1", &upgrade_spec());
    }
    host.etcd_cluster_version.replace("3.6.0".into());
    host.put(CHECKPOINT, "state");
    host
}

#[test]
fn power_cut_at_any_point_of_the_boot_leaves_the_files_of_the_image_that_boots_next() {
    let (new, old) = ("v1.37.2 3.7.0-0 v1.37.2 v1.37.2", "v1.36.3 3.6.11-0 v1.36.3 v1.36.3");
    let untouched = versions(&armed());
    let upgraded = armed();
    select_image(&upgraded, NEW);
    reboot_and_recover(&upgraded).unwrap();
    assert!(upgraded.text(CHECKPOINT).is_some());
    for (first, interrupted) in [(armed(), NEW), (upgraded, OLD)] {
        select_image(&first, interrupted);
        assert!(check_finished(&first).is_err(), "the kubelet waits");
        for (n, cut) in (1..).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
            let cut_host = first.clone();
            cut_host.cut_power_at(n, cut);
            let is_past_the_end = finish(&cut_host).is_ok() && !cut_host.was_cut();
            for (image, expected) in [(NEW, new), (OLD, old)] {
                let host = cut_host.clone();
                select_image(&host, image);
                reboot_and_recover(&host).unwrap();
                let found = versions(&host);
                assert!(
                    found == expected || (image == OLD && found == untouched),
                    "{cut:?} effect {n}: {found}"
                );
                assert!(found != old || host.text(CHECKPOINT).is_none(), "{cut:?} effect {n}");
                check_finished(&host).unwrap();
            }
            if is_past_the_end {
                break;
            }
        }
    }
}

#[test]
fn image_that_never_starts_its_agent_has_changed_nothing() {
    let host = armed();
    let before = versions(&host);
    select_image(&host, NEW);
    select_image(&host, OLD);
    check_finished(&host).unwrap();
    reboot_and_recover(&host).unwrap();
    assert_eq!(versions(&host), before);
}

#[test]
fn etcd_keeps_its_new_version_if_its_data_is_too_new_or_cannot_be_read() {
    for cluster_version in ["3.7.0", "unreadable"] {
        let host = rebooted_control_plane();
        host.etcd_cluster_version.replace(cluster_version.into());
        select_image(&host, OLD);
        reboot_and_recover(&host).unwrap();
        assert_eq!(versions(&host), "v1.36.3 3.7.0-0 v1.36.3 v1.36.3", "{cluster_version}");
    }
}

#[test]
fn only_the_first_node_runs_upgrade_apply_and_repeats_it_after_a_failure() {
    let subcommands = |host: &Fake, attempt| {
        host.log.take();
        follow(host, "cp1", &UpgradeSpec { attempt, ..upgrade_spec() });
        let log = host.log.take();
        Vec::from_iter(
            log.iter()
                .filter_map(|it| Some(it.split_once("kubeadm upgrade ")?.1.split(' ').next()?.to_owned())),
        )
    };
    let first = rebooted_control_plane();
    give(&first, Task::Kubeadm);
    let second = first.clone();
    first.kubeadm_fails.borrow_mut().insert("upgrade".into(), "error: error execution phase addon".into());
    assert_eq!(subcommands(&first, 1), ["apply"]);
    for (host, expected) in [(first, "apply"), (second, "node")] {
        host.cluster.borrow_mut().kubernetes = Some(upgrade_spec().plan.kubernetes);
        assert_eq!(subcommands(&host, 2), [expected]);
    }
}

#[test]
fn kubeadm_does_not_run_on_the_previous_image() {
    let host = node("cp1");
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec());
    assert!(report(&host).failed.unwrap().contains("does not run image 1.37.2-1 yet"));
}

#[test]
fn record_has_the_shape_of_version_1() {
    let stored = include_str!("../../data/update/version-switch-1.json");
    let [stored, written] = [stored, &armed().text(VERSION_SWITCH).unwrap()]
        .map(|it| serde_json::from_str::<serde_json::Value>(it).unwrap());
    assert_eq!(written, stored);
    assert_eq!(serde_json::json!(serde_json::from_value::<Switch>(stored.clone()).unwrap()), stored);
}
