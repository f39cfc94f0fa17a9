//! Named credentials in several clones, and the credentials of CI jobs.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::Site;
use crate::support::data;
use model::config::{CompareRequest, Scope};
use model::node_api::call::{Call, SNAPSHOT_DATA, SNAPSHOT_KEYS, View};
use workstation::client::node_api::Cause;
use workstation::project::seeds::{node_config, role_file};

fn json(site: &Site, line: &str, code: i32) -> Value {
    serde_json::from_str(&site.expect(&format!("{line} --json"), code, "")).unwrap()
}

fn remove_secrets(site: &Site) {
    fs::remove_file(site.directory.path("secrets.toml")).unwrap();
    fs::remove_dir_all(site.directory.path("seeds")).unwrap();
}

#[test]
fn adding_an_operator_only_creates_files() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let secrets = || fs::read(site.directory.path("secrets.toml")).unwrap();
    let before = secrets();
    let added = json(&site, "operator add job --role backup --expires-in 30d", 0);
    assert!(secrets() == before && added["kubeconfig"].is_null());
    assert_eq!(added["record"], format!("issued/job.{}.json", added["id"].as_str().unwrap()));

    // No node has learned of the credential, and it can still be revoked by name.
    fs::remove_dir_all(site.directory.path("operators")).unwrap();
    site.expect("operator revoke job", 1, "");
    let job = &json(&site, "operator list", 0)["credentials"][1];
    assert_eq!(
        (&job["revoked"], &job["role"], &job["expires"]),
        (&true.into(), &"backup".into(), &added["expires"])
    );
    assert!(
        !String::from_utf8(secrets()).unwrap().contains("\"backup\""),
        "release 0.5.0 could not read the file"
    );
}

#[test]
fn record_of_version_1_is_read_and_a_damaged_one_is_an_error() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let name = "issued/ci-backup.k3v9x0q7mb.json";
    fs::create_dir(site.directory.path("issued")).unwrap();
    fs::copy(data(&format!("../{name}")), site.directory.path(name)).unwrap();
    let job = &json(&site, "operator list", 0)["credentials"][1];
    assert_eq!(
        [&job["name"], &job["role"], &job["expires"]],
        ["ci-backup", "backup", "2027-04-05T03:00:00Z"]
    );
    site.directory.write(name, "{");
    site.expect("operator add ci-backup --role backup", 78, name);
}

#[test]
fn login_makes_a_named_credential_the_default() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    fs::remove_dir_all(site.directory.path("seeds")).unwrap();
    site.expect("node disk master1", 78, "kindling operator login NAME");
    // No Kubernetes API binds the role here.
    site.expect("operator login alice", 1, "cannot bind");
    site.expect("operator login alice", 0, "now run as alice");
    assert!(!site.directory.path("seeds").exists());
    site.expect("node disk master1", 0, "MOUNT");
    site.expect("operator revoke alice", 1, "");
    site.expect("node disk master1", 1, "of alice has been revoked");
}

#[test]
fn expired_credential_is_refused_by_the_node_and_can_be_renewed() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let add = "operator add job --role viewer";
    site.expect(&format!("{add} --cluster-role none --expires-in 1s"), 0, "expires at");
    std::thread::sleep(Duration::from_secs(2));
    let (expired, node) = (site.fleet("operators/job.pem"), site.cluster.node("master1").unwrap());
    assert!(expired.get::<Value>(node, View::Disk).is_err());
    site.expect("node disk master1 --credential operators/job.pem", 78, "the credential expired at");
    site.expect("operator list", 0, "expired");
    site.expect(add, 78, "--expires-in");

    let end = json(&site, &format!("{add} --expires-in 30d"), 0)["expires"].take();
    site.expect("node disk master1 --credential operators/job.pem", 0, "MOUNT");
    assert!(expired.get::<Value>(node, View::Disk).is_err());
    assert_eq!(json(&site, add, 0)["expires"], end);
    site.expect(&format!("{add} --expires-in 1d"), 78, "revoke job");
    site.expect("operator add admin --role admin --expires-in 1d", 78, "never expires");
}

#[test]
fn backup_credential_only_fetches_snapshots() {
    let Some(site) = Site::with_nodes(&["master2"]) else { return };
    site.expect("operator add job --role backup", 0, "wrote operators/job.pem\n");
    remove_secrets(&site);
    let fetch = "snapshot fetch backup.db --credential operators/job.pem";
    assert_eq!(json(&site, fetch, 0)["node"], "master2");
    assert_eq!(json(&site, fetch, 0)["previous"], "backup.db.1");
    assert_eq!(json(&site, fetch, 0)["previous"], "backup.db.2");
    assert!(["", ".1", ".2"].iter().all(|it| site.directory.path(&format!("backup.db{it}")).is_file()));
    site.expect("snapshot fetch cluster.toml --credential operators/job.pem", 78, "not a snapshot");

    let (fleet, node) = (site.fleet("operators/job.pem"), site.cluster.node("master2").unwrap());
    let is_denied = |call: &Call| fleet.text(node, call).is_err_and(|it| it.reason == Cause::Denied);
    let download = |file| Call::Download { snapshot: "a".into(), file };
    assert!(!is_denied(&download(SNAPSHOT_DATA)));
    let views = View::ALL.into_iter().filter(|it| *it != View::Snapshots).map(Call::Get);
    assert!(views.chain([download(SNAPSHOT_KEYS), Call::Metrics, Call::Wake]).all(|call| is_denied(&call)));
}

#[test]
fn viewer_compares_only_without_passwords() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    site.expect("operator add job --role viewer --cluster-role none", 0, "");
    let (fleet, node) = (site.fleet("operators/job.pem"), site.cluster.node("master1").unwrap());
    let mut config = node_config(&site.cluster, node, role_file(&site.cluster, &site.secrets, node));
    config.role =
        model::role::types::Secret::new(format!("{}# {}", config.role.expose(), "manifests".repeat(100_000)));
    let compare = |without_secrets| {
        let request =
            CompareRequest { config: config.clone(), scope: Scope { without_secrets, ..Scope::default() } };
        fleet.text(node, &Call::Compare(Box::new(request))).map(drop).map_err(|it| it.reason)
    };
    assert_eq!([compare(true), compare(false)], [Ok(()), Err(Cause::Denied)]);
    for call in [Call::FetchSnapshot, Call::Probe("localhost".parse().unwrap())] {
        assert_eq!(fleet.text(node, &call).unwrap_err().reason, Cause::Denied);
    }

    remove_secrets(&site);
    let apply = "apply --credential operators/job.pem --kubeconfig operators/job.conf";
    site.expect(&format!("{apply} --yes"), 78, "secrets.toml");
    site.expect(&format!("{apply} --direct --node master1 --dry-run"), 78, "secrets.toml");
}
