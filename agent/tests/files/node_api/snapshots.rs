//! The commands that download, select and prune snapshots.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Seek, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::{SimulatedNode, Site};
use host::error::StepError;
use model::node_api::call::Call;
use model::node_api::config::Config;
use model::node_api::operator::Operator;
use model::snapshot_keys::SealedKeys;
use node::api::gate::{self, Backend, Reply};

/// A node that also serves the files of a snapshot, and records its operations with their parameters.
struct Storing {
    node: SimulatedNode,
    files: BTreeMap<&'static str, Vec<u8>>,
    operations: Arc<Mutex<Vec<Value>>>,
}

impl Backend for Storing {
    fn serve(&self, call: Call, operator: &Operator, config: &Config) -> Result<Reply, StepError> {
        match &call {
            Call::Download { file, .. } => {
                let mut download = tempfile::tempfile().unwrap();
                download.write_all(&self.files[file]).and_then(|()| download.rewind()).unwrap();
                return Ok(Reply::File(Box::new(download)));
            }
            Call::Start(_, request) => self.operations.lock().unwrap().push(json!(request.operation)),
            _ => {}
        }
        self.node.serve(call, operator, config)
    }
}

fn database(byte: u8) -> Vec<u8> {
    let mut snapshot = Vec::new();
    host::snapshot_checksum::append(&[byte; 4096][..], &mut snapshot).unwrap();
    snapshot
}

fn stored(name: &str) -> Value {
    json!({ "name": name, "taken": "2026-01-31T12:00:00Z", "revision": 7, "bytes": 4096, "kubernetes": "v1.37.2",
        "pre_upgrade": false, "has_keys": false })
}

fn site() -> Option<(Site, Arc<Mutex<Vec<Value>>>)> {
    let (site, operations) = (Site::with_nodes(&[])?, Arc::default());
    site.script.lock().unwrap().snapshots = vec![stored("periodic"), stored("old-replaced")];
    let backend = Storing {
        node: SimulatedNode("master1".into(), Arc::clone(&site.script)),
        files: [
            ("etcd.db", database(1)),
            ("record.json", b"{}".into()),
            ("encryption.sealed", b"keys".into()),
        ]
        .into(),
        operations: Arc::clone(&operations),
    };
    gate::start(TcpListener::bind(site.address("master1")).unwrap(), site.config("master1"), backend)
        .unwrap();
    Some((site, operations))
}

#[test]
fn prune_without_a_flag_requests_neither_logs_nor_snapshots() {
    let Some((site, operations)) = site() else { return };
    site.expect("node prune master1 --yes", 0, "keeping the journal, the audit logs and all etcd snapshots");
    site.expect("node prune master1 --replaced --yes", 0, "");
    // An agent of release 0.5.0 refuses any other parameter.
    let prune = |images| json!({ "prune": { "images": images, "logs": false, "snapshots": false } });
    let mut replaced = prune(false);
    replaced["prune"]["replaced"] = true.into();
    assert_eq!(*operations.lock().unwrap(), [prune(false), prune(true), replaced]);
}

#[test]
fn latest_is_never_the_replaced_data_and_force_is_sent_only_if_given() {
    let Some((site, operations)) = site() else { return };
    let source = |arguments: &str| {
        site.expect(&format!("restore {arguments} --dry-run"), 0, "does not contain the data in volumes");
        let source = operations.lock().unwrap().pop().unwrap()["restore"]["snapshot"].clone();
        (source["stored"].clone(), source.get("force").cloned())
    };
    assert_eq!(source("master1:latest"), (json!("periodic"), None));
    assert_eq!(source("master1:old-replaced --force"), (json!("old-replaced"), Some(json!(true))));
}

#[test]
fn damaged_replaced_data_is_listed_but_is_no_finding() {
    let Some((site, _)) = site() else { return };
    site.script.lock().unwrap().snapshots[1]["damage"] = "a torn page".into();
    site.expect("snapshot list --node master1", 0, "a torn page");
    let fleet = site.fleet("seeds/admin.pem");
    assert!(
        super::findings(&fleet)
            .iter()
            .all(|it| it.reason != workstation::health::Reason::SnapshotNotRestorable)
    );
}

#[test]
fn interrupted_fetch_can_be_repeated_and_overwrites_no_other_snapshot() {
    let Some((site, _)) = site() else { return };
    let (fetch, file) =
        ("snapshot fetch --from master1:latest d", |name| site.directory.path(&format!("d/{name}")));
    site.expect(fetch, 0, "downloaded snapshot periodic");
    fs::remove_file(file("record.json")).unwrap();
    for _ in 0..2 {
        site.expect(fetch, 0, "downloaded snapshot periodic");
        assert_eq!(fs::read(file("record.json")).unwrap(), b"{}");
    }
    fs::remove_file(file("record.json")).unwrap();
    fs::write(file("etcd.db"), database(2)).unwrap();
    for flag in ["", " --dry-run"] {
        site.expect(&format!("{fetch}{flag}"), 78, "specify another directory");
    }
    assert!(fs::read(file("etcd.db")).unwrap() == database(2) && !file("record.json").exists());
    // No etcd member is running, so the refusal precedes the download.
    site.expect("snapshot fetch cluster.toml", 78, "cluster.toml already exists");
}

#[test]
fn fetch_of_a_copy_includes_its_encrypted_keys() {
    let Some((site, _)) = site() else { return };
    site.script.lock().unwrap().snapshots[0]["has_sealed_keys"] = true.into();
    site.expect("snapshot fetch --from master1:periodic d", 0, "downloaded snapshot periodic");
    assert_eq!(fs::read(site.directory.path("d/encryption.sealed")).unwrap(), b"keys");
}

#[test]
fn partial_download_is_ignored_by_git_and_removed_by_the_next_one() {
    let Some((site, _)) = site() else { return };
    // No process has this ID.
    let partial = "d/.kang-20270101T000000Z.db.4194305-abc.kindling";
    host::atomic::write(&site.directory.path(".gitignore"), b"/notes\n", 0o644).unwrap();
    workstation::project::files::create_private_directory(&site.directory.path("d")).unwrap();
    fs::write(site.directory.path(partial), "Secrets").unwrap();
    site.expect("snapshot fetch --from master1:latest d", 0, "");
    assert!(!site.directory.path(partial).exists());
    let script = format!("git init --quiet && git check-ignore --quiet {partial}");
    let git = std::process::Command::new("sh").args(["-c", &script]).current_dir(&site.directory.0).status();
    assert!(git.unwrap().success());
}

#[test]
fn restore_decrypts_the_keys_of_a_copy_with_the_secrets_file() {
    let Some((site, _)) = site() else { return };
    fs::create_dir(site.directory.path("copy")).unwrap();
    site.directory.write("copy/etcd.db", "a snapshot");
    let uploaded_keys = |ca_key, message| {
        site.directory.write("copy/encryption.sealed", &SealedKeys::seal("the keys", ca_key).unwrap());
        site.expect("restore copy --dry-run", 0, message);
        let mut uploaded = std::mem::take(&mut site.script.lock().unwrap().uploaded);
        assert!(!uploaded.contains_key("encryption.sealed"));
        uploaded.remove("encryption.yaml")
    };
    assert_eq!(uploaded_keys(&site.secrets.ca.key, "").unwrap(), b"the keys");
    let of_secrets_file = uploaded_keys(&site.secrets.etcd_ca.key, "was encrypted with another CA key");
    assert!(of_secrets_file.unwrap().starts_with(b"apiVersion: apiserver.config.k8s.io"));
}
