//! What `kindling apply` and `kindling reboot` report or refuse before a rollout starts.

mod colleagues;
mod manifests;

use serde_json::{Value, json};

use super::{Site, kubernetes};
use model::config::change::{Change, Class, Difference};
use model::config::trial::Phase;

const WITHOUT_TWO_WORKERS: [&str; 6] = ["master1", "master2", "master3", "node1", "ha1", "ha2"];

#[test]
fn dry_run_tells_no_difference_from_a_difference_and_from_an_unknown_state() {
    let Some(site) = Site::with_nodes(&WITHOUT_TWO_WORKERS[..5]) else { return };
    kubernetes::serve(&site.cluster, &site.secrets.ca, |node| node.name.as_str() != "node3");
    site.boot("node2", "node2");
    let dry_run = |code, state| -> Value {
        let output = site.expect("apply --cluster --dry-run --json", code, &format!("\"state\":\"{state}\""));
        serde_json::from_str::<Value>(&output).unwrap()["diff"].take()
    };
    let edit = |from: &str, to: &str| {
        let text = std::fs::read_to_string(site.directory.path("cluster.toml")).unwrap();
        site.directory.write("cluster.toml", &text.replace(from, to));
    };
    assert_eq!(dry_run(1, "unknown")["errors"]["ha2"]["reason"], "unreachable");
    site.boot("ha2", "ha2");
    assert_eq!(dry_run(5, "differs")["new_nodes"], json!(["node3"]));
    edit("\nnode3", "\n# node3");
    assert_eq!(dry_run(0, "unchanged")["nodes"], json!([]));

    edit("10.0.0.105", "10.0.0.155");
    site.expect("apply --cluster --yes", 78, "not possible  address: \"10.0.0.105\" -> \"10.0.0.155\"");
    edit("\nnode2", "\n# node2");
    edit("\nha2", "\n# ha2");
    let difference = Difference::Value { from: json!(site.address("ha2").0), to: Value::Null };
    site.script.lock().unwrap().changes =
        vec![Change { key: "nodes.ha2".into(), class: Class::Reload, difference, note: None }];
    let missing =
        json!([{ "name": "node2", "blocks_apply": false }, { "name": "ha2", "blocks_apply": true }]);
    assert_eq!(dry_run(5, "differs")["missing_from_file"], missing);
    site.expect("apply --cluster --yes", 78, "ha2 is still part of the cluster");
    assert_eq!(site.take_performed(), [""; 0]);
}

#[test]
fn direct_change_is_confirmed_after_a_reboot_has_erased_its_operation() {
    let Some(site) = Site::with_nodes(&WITHOUT_TWO_WORKERS) else { return };
    let script = || site.script.lock().unwrap();
    script().changes = vec![Change::drift("/etc/hosts", Class::Reboot, Vec::new())];
    script().reboots_at_once = true;
    site.expect("apply --direct node1 --yes", 0, "node1: applied");
    assert_eq!(script().trial.as_ref().unwrap().phase, Phase::Committed);

    // The trial of that change must not hide the failure of the next one.
    script().reboots_at_once = false;
    script().failing = "node1 apply".into();
    site.expect("apply --direct node1 --yes", 1, "staged failure");
}

#[test]
fn cluster_file_is_never_applied_to_the_workstation() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    site.expect("apply", 1, "10.0.0.10:6443 is not responding");
    site.expect("apply cluster.toml", 2, "unexpected argument");
    site.expect("apply --cluster --role-file seeds/node1/role.toml", 2, "only on a node");
}

#[test]
fn quota_below_the_size_of_the_database_is_refused() {
    let Some(site) = Site::with_nodes(&WITHOUT_TWO_WORKERS) else { return };
    let set_quota = |bytes: &str| {
        let (key, difference) = (
            "etcd_args.quota-backend-bytes".into(),
            Difference::Value { from: Value::Null, to: bytes.into() },
        );
        site.script.lock().unwrap().changes =
            vec![Change { key, class: Class::Restart, difference, note: None }];
    };
    set_quota("1000");
    site.expect("apply --direct master1 --force --yes", 78, "etcd could reject all writes");
    assert_eq!(site.take_performed(), [""; 0]);
    set_quota("1000000000");
    site.script.lock().unwrap().reboots_at_once = true;
    site.expect("apply --direct master1 --force --yes", 0, "master1: applied");
}
