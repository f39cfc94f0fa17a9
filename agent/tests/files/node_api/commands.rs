//! How the workstation's commands order their steps, and what they do if a node fails.

use std::fs;
use std::io::Read;
use std::net::TcpListener;

use serde_json::Value;

use super::Site;
use crate::support::forms;
use model::node_api::MAX_UPLOAD_PART_BYTES;

#[test]
fn unreachable_and_hung_nodes_are_reported_and_the_others_are_served() {
    let Some(site) = Site::with_nodes(&["node3"]) else { return };
    let _hung = TcpListener::bind(site.address("node2")).unwrap();
    let output: Value =
        serde_json::from_str(&site.expect("node restart kubelet --role worker --json", 1, "")).unwrap();
    assert_eq!([0, 1].map(|index| &output["nodes"][index]["error"]["reason"]), ["unreachable"; 2]);
    assert_eq!(site.take_performed(), ["node3 restart"]);
}

#[test]
fn status_reports_the_nodes_if_the_kubernetes_api_is_down() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let output: Value =
        serde_json::from_str(&site.expect("status --json", 1, "Kubernetes API is unavailable")).unwrap();
    assert_eq!(output["findings"][0]["reason"], "api-unavailable");
    assert!(output["node_reports"].as_array().unwrap().iter().any(|it| it["result"]["agent"] == "done"));
    site.expect("status --watch 1s", 1, "timed out after 1 s: ");
}

#[test]
fn watch_needs_the_kubernetes_api_unless_there_is_no_kubeconfig() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    site.cluster.nodes.iter().for_each(|node| site.boot(node.name.as_str(), node.name.as_str()));
    let output = site.expect("status --watch 2s --json", 1, "timed out after 2 s: API: ");
    let lines = Vec::from_iter(output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    let (failure, nodes) = lines.split_last().unwrap();
    assert!(failure["state"] == "failed" && nodes.len() == site.cluster.nodes.len(), "{output}");
    assert!(nodes.iter().all(|it| it["name"].is_string() && it["result"]["agent"] == "done"), "{output}");

    fs::remove_file(site.directory.path("seeds/admin.conf")).unwrap();
    let output = site.expect("status --watch 1m", 0, "not checked: the Kubernetes API");
    assert!(output.ends_with("all 8 nodes are ready\n"), "{output}");
}

#[test]
fn restore_fails_without_the_api_and_must_not_be_repeated() {
    let Some(site) = Site::with_nodes(&["master1", "master2"]) else { return };
    site.directory.write("a.db", "a snapshot");
    let restore = |code, message| {
        serde_json::from_str::<Value>(&site.expect("restore a.db --yes --json", code, message)).unwrap()
    };
    let failed = restore(1, "do not repeat the restore");
    assert_eq!(failed["verdict"]["unmet"][0]["reason"], "api-unavailable");
    assert!(failed["restored_on"] == "master1" && failed["findings"][0]["reason"] == "api-unavailable");

    // The nodes that were off before are only listed.
    fs::remove_file(site.directory.path("seeds/admin.conf")).unwrap();
    let done = restore(0, "not checked: the Kubernetes API");
    assert!(done["verdict"]["earlier"][0]["reason"] == "node-unreachable" && done["findings"].is_null());
}

#[test]
fn rolling_reboot_needs_confirmation_and_stops_at_the_first_failure() {
    let Some(site) = Site::with_nodes(&["master1", "node1", "node2"]) else { return };
    site.expect("reboot --direct", 2, "no node is selected");
    site.expect("reboot --direct nod1", 78, "node1");
    site.expect("reboot --direct node1", 2, "add --yes");
    site.expect("reboot --direct node1 --dry-run --yes", 0, "nothing was changed");
    assert!(site.take_performed().is_empty());
    site.script.lock().unwrap().failing = "node1 reboot".into();
    site.expect("reboot --direct node1,node2 --yes", 1, "node2: skipped after an earlier failure");
    assert_eq!(site.take_performed(), ["master1 drain", "node1 reboot", "master1 uncordon"]);
}

#[test]
fn last_working_load_balancer_is_not_stopped() {
    let Some(site) = Site::with_nodes(&["ha1"]) else { return };
    site.expect("node shutdown ha1 --yes", 1, "the only load-balancer node that is ready");
    site.boot("ha2", "ha2");
    site.expect("reboot --direct ha1 --dry-run", 0, "nothing was changed");
    assert!(site.take_performed().is_empty());
}

#[test]
fn restore_discards_no_member_before_the_snapshot_is_restored() {
    let Some(site) = Site::with_nodes(&["master1", "master2"]) else { return };
    let snapshot: Vec<u8> = (0..MAX_UPLOAD_PART_BYTES + 9).map(|index| (index % 251) as u8).collect();
    fs::write(site.directory.path("a.db"), &snapshot).unwrap();
    site.expect("restore missing.db", 78, "missing.db does not exist");
    site.expect("restore a.db --node node1", 1, "node1 is not a reachable etcd member");
    site.expect("restore a.db", 2, "must be powered off: master3");
    assert!(site.take_performed().is_empty() && site.script.lock().unwrap().uploaded["etcd.db"] == snapshot);
    let steps = ["master2 fence", "master1 restore", "master2 rejoin", "master1 follow-restore"];
    for (failing, performed, message) in
        [(0, 1, "restore --undo"), (1, 2, "restore --undo"), (2, 4, "do not repeat the restore")]
    {
        site.script.lock().unwrap().failing = steps[failing].into();
        site.expect("restore a.db --yes", 1, message);
        assert_eq!(site.take_performed(), steps[..performed]);
    }
    site.expect("node unfence master2", 1, "master3 cannot be queried");
    // A member that cannot be authenticated is running, and cannot be fenced.
    site.boot("node1", "master3");
    site.expect("restore a.db --yes", 1, "is not this node");
    assert!(site.take_performed().is_empty());
}

#[test]
fn support_archive_holds_no_secret() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let secrets = crate::canary::all(&site.secrets);
    let encoded =
        secrets.iter().map(|it| base64::Engine::encode(&base64::engine::general_purpose::STANDARD, it));
    site.script.lock().unwrap().log =
        secrets.iter().cloned().chain(encoded).map(|it| format!("leaked {it}")).collect();

    #[expect(deprecated, reason = "Kindling uses X25519 keys")]
    let identity = age::x25519::Identity::generate();
    let key = age::secrecy::ExposeSecret::expose_secret(&identity.to_string()).to_owned();
    workstation::project::files::write(&site.directory.path("identity"), key.as_bytes(), 0o600).unwrap();
    let sealed = workstation::project::secrets::Secrets {
        recipients: vec![identity.to_public().to_string()],
        ..site.secrets.clone()
    };
    let path = site.directory.path("secrets.toml");
    fs::write(path.with_extension("toml.age"), sealed.to_file(&path).unwrap()).unwrap();
    fs::remove_file(path).unwrap();
    site.expect("support --out archive", 78, "no age identity");
    site.expect("support --out archive --age-identity identity", 1, "wrote archive (encrypted)");

    let compressed = age::decrypt(&identity, &fs::read(site.directory.path("archive")).unwrap()).unwrap();
    let mut text = String::new();
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(&compressed[..])).entries().unwrap() {
        entry.unwrap().read_to_string(&mut text).unwrap();
    }
    assert!(text.contains("leaked ***") && text.contains("nodes/node1/status.json: "), "{text}");
    assert_eq!(secrets.iter().flat_map(|secret| forms(secret)).find(|form| text.contains(form)), None);
}

#[test]
fn snapshot_commands_and_direct_reboots_use_the_node_api() {
    let Some(site) = Site::with_nodes(&["master1", "master2", "node1"]) else { return };
    site.expect("snapshot now", 0, "warning: master3: 10.0.0.103");
    site.expect("snapshot now --node master2", 0, "");
    site.expect("snapshot now --node master1", 0, "");
    let taken = ["master1", "master2", "master2", "master1"].map(|node| format!("{node} take-snapshot"));
    assert_eq!(site.take_performed(), taken);
    site.expect("snapshot now --node master3", 1, "not responding");
    site.script.lock().unwrap().snapshots =
        vec![serde_json::json!({ "name": "first", "taken": "2026-01-31T12:00:00Z" })];
    let list: Value = serde_json::from_str(&site.expect("snapshot list --json", 0, "")).unwrap();
    assert!(list[0]["taken"] == "2026-01-31T12:00:00Z" && list[1]["snapshots"][0]["name"] == "first");
    assert!(list[2]["node"] == "master3" && list[2]["error"]["reason"] == "unreachable");
    site.expect("reboot --direct", 2, "no node is selected");
    site.script.lock().unwrap().failing = "node1 reboot".into();
    site.expect("reboot node1 --direct --no-drain --yes", 1, "staged failure");
    assert_eq!(site.take_performed(), ["node1 reboot"]);
}

#[test]
fn undo_after_a_restore_that_changed_nothing_keeps_the_earlier_restore() {
    let Some(site) = Site::with_nodes(&["master1", "master2", "master3"]) else { return };
    let set_aside = |name: &str| {
        let data = serde_json::json!({ "revision": 7, "written": "2026-12-01T10:00:00Z", "snapshot": name });
        site.script.lock().unwrap().previous_data = Some(data);
    };
    set_aside("weeks-ago");
    site.expect("restore --undo --dry-run", 0, "revision 7");
    site.directory.write("a.db", "a snapshot");
    site.script.lock().unwrap().failing = "master1 restore".into();
    site.expect("restore a.db --yes", 1, "staged failure");
    site.take_performed();
    site.expect("restore --undo --yes", 78, "delete .kindling/kang.restore.json");
    assert_eq!(site.take_performed(), [""; 0]);

    // A restore that fails later has set the current data aside.
    set_aside("today");
    site.expect("restore a.db --yes", 1, "staged failure");
    site.expect("restore --undo --dry-run", 0, "revision 7");

    set_aside("weeks-ago");
    std::fs::remove_file(site.directory.path(".kindling/kang.restore.json")).unwrap();
    site.expect("restore --undo --dry-run", 0, "revision 7");
}
