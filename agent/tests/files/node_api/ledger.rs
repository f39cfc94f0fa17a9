//! How the workstation's commands read and extend the cluster's ledger.

use std::fs;

use serde_json::{Value, json};

use super::Site;
use model::ledger::Ledger;
use model::ledger::generation::Generation;
use model::ledger::history::{Entry, Kind, Origin, Outcome};
use model::ledger::sealed::Sealed;
use model::node_api::call::Call;
use model::role::encryption::Key;
use workstation::client::node_api::Cause;
use workstation::project::seeds::{node_config, role_file};

pub const ALL: [&str; 8] = ["master1", "master2", "master3", "node1", "node2", "node3", "ha1", "ha2"];

impl Site {
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path(name)).unwrap()
    }

    /// Confirms a generation that has only `key`, as a colleague's rollout would.
    fn colleague_applies(&self, key: &Key) {
        let (script, node) = (&mut *self.script.lock().unwrap(), self.cluster.node("master1").unwrap());
        let (mut role, time) =
            (role_file(&self.cluster, &self.secrets, node), 1_800_000_000 + script.ledger.number());
        script.ledger.add_keys(std::mem::replace(&mut role.setup.encryption.keys, vec![key.clone()]));
        script.ledger.add_keys([key.clone()]);
        let origin = Origin {
            author: Some("ada@desk".into()),
            time,
            changes: vec!["addons".into()],
            ..Origin::default()
        };
        script.ledger.history.add(&time.to_string(), Entry::new(Kind::Apply, origin, Outcome::Done));
        script.ledger.confirm(Generation::new(
            &time.to_string(),
            time,
            role.clone(),
            node_config(&self.cluster, node, role).network,
        ));
        script.api_server.keys = [key.name()].into();
    }
}

#[test]
fn recovered_and_outdated_files_get_the_clusters_keys_and_operators() {
    let Some(site) = Site::with_nodes(&["master2"]) else { return };
    let (outdated, key) = (site.read("secrets.toml"), Key::generate().unwrap());
    site.expect("operator add colleague --role admin --cluster-role none", 0, "colleague.pem");
    site.colleague_applies(&key);
    let is_current = || {
        let text = site.read("secrets.toml");
        text.split(", # ").nth(1).unwrap().starts_with(&key.name())
            && text.matches(", # key-").count() == 2
            && text.contains("\"colleague\"")
    };
    fs::remove_file(site.directory.path("secrets.toml")).unwrap();
    assert!(!site.expect("secrets recover", 0, "add the operator colleague").contains(key.encoded.expose()));
    assert!(is_current());

    site.directory.write("secrets.toml", &outdated);
    site.expect("operator list", 0, "colleague");
    site.expect("secrets fetch", 0, &key.name());
    assert!(is_current());
    site.expect("secrets fetch", 0, "lacks nothing");
}

#[test]
fn offline_fetch_takes_the_order_of_the_keys_from_the_seeds() {
    for is_retired in [false, true] {
        let Some(site) = Site::with_nodes(&["master1"]) else { return };
        let outdated = site.read("secrets.toml");
        site.expect("secrets rotate-encryption-key", 0, "added");
        let keys =
            || Vec::from_iter(site.read("secrets.toml").split(", # ").skip(1).map(|it| it[..12].to_owned()));
        let current = keys();
        if is_retired {
            let text = site.read("secrets.toml");
            let kept = text.lines().filter(|line| !line.ends_with(&current[1]));
            site.directory.write("secrets.toml", &String::from_iter(kept.map(|line| format!("{line}\n"))));
            fs::create_dir_all(site.directory.path(".kindling")).unwrap();
            let seen = json!({ "version": 1, "retired": [current[1]] });
            site.directory.write(".kindling/kang.seen.json", &seen.to_string());
        }
        site.expect("render", 0, "wrote");
        site.directory.write("secrets.toml", &outdated);
        site.expect("secrets fetch --offline", 0, &format!("list {} first", current[0]));
        assert_eq!(keys(), current);
    }
}

#[test]
fn fetch_names_the_passwords_that_an_apply_would_replace() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let registry = "\n[[registries]]\nhost = 'r.test'\nusername = 'robot'\n";
    site.directory.write("cluster.toml", &(site.read("cluster.toml") + registry));
    let cluster = workstation::project::cluster_file::load(&site.directory.path("cluster.toml")).unwrap().0;
    let mut site = Site { cluster, ..site };
    site.secrets.registries.insert("r.test".into(), model::role::types::Secret::new("canary-leaked"));
    site.directory.write("secrets.toml", site.secrets.to_toml().expose());
    let outdated = site.read("secrets.toml");
    site.secrets.registries.insert("r.test".into(), model::role::types::Secret::new("canary-current"));
    site.colleague_applies(&site.secrets.components.encryption_keys[0]);
    let output = site.expect("secrets fetch --json", 0, "the password of r.test");
    assert!(
        output.contains("differing") && !output.contains("canary") && site.read("secrets.toml") == outdated
    );
    fs::remove_file(site.directory.path("secrets.toml")).unwrap();
    site.expect("secrets recover", 0, "wrote");
    assert!(site.read("secrets.toml").contains("canary-current"));
}

#[test]
fn colleagues_credential_cannot_fetch_keys() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let call = Call::MergeLedger(Sealed::new(&Ledger::default(), &site.secrets.ca.key).unwrap());
    let refused = site.fleet("seeds/admin.pem").call::<Value>(site.cluster.node("master1").unwrap(), &call);
    assert_eq!(refused.unwrap_err().reason, Cause::Denied);
}

#[test]
fn key_is_destroyed_only_by_name_after_its_snapshots_are_listed() {
    let Some(site) = Site::with_nodes(&ALL[..2]) else { return };
    let (old, new, outdated) = (
        site.secrets.components.encryption_keys[0].name(),
        Key::generate().unwrap(),
        site.read("secrets.toml"),
    );
    site.colleague_applies(&new);
    site.script.lock().unwrap().snapshots =
        vec![json!({ "name": "monday", "taken": "", "revision": 1, "bytes": 1, "kubernetes": "",
        "pre_upgrade": false, "has_keys": false, "needs_keys": [format!("secretbox/{old}")] })];
    let destroy = format!("secrets destroy-encryption-key {old}");
    site.expect(&format!("{destroy} --yes"), 1, "master3: 10.0.0.103:6440 is not responding");
    site.boot("master3", "master3");
    site.expect(&format!("secrets destroy-encryption-key {} --yes", new.name()), 78, "still use");
    site.expect(&destroy, 2, &format!("master1:monday needs {old}"));
    assert!(site.script.lock().unwrap().ledger.keys.contains_key(&old));

    site.expect(&format!("{destroy} --yes"), 0, "destroyed");
    assert!(
        !site.script.lock().unwrap().ledger.keys.contains_key(&old)
            && !site.read("secrets.toml").contains(&old)
    );
    site.directory.write("secrets.toml", &outdated);
    site.expect("secrets fetch", 0, &format!("remove the destroyed key {old}"));
    site.expect("render", 0, "wrote");
}

#[test]
fn status_reports_a_newest_snapshot_that_would_not_restore() {
    let Some(site) = Site::with_nodes(&ALL[..1]) else { return };
    let (fleet, script) = (site.fleet("seeds/admin.pem"), &site.script);
    let finding = |needs: &str, damage: Option<&str>| {
        script.lock().unwrap().snapshots =
            vec![json!({ "name": "monday", "taken": "", "revision": 1, "bytes": 1, "kubernetes": "",
            "pre_upgrade": false, "has_keys": false, "needs_keys": [needs], "damage": damage })];
        super::findings(&fleet)
            .into_iter()
            .find(|it| it.reason == workstation::health::Reason::SnapshotNotRestorable)
            .map(|it| it.what)
    };
    script.lock().unwrap().api_server.restorable = ["secretbox/kept".into()].into();
    assert_eq!(finding("secretbox/kept", None), None);
    assert!(
        finding("secretbox/lost", None)
            .unwrap()
            .ends_with("master1:monday, cannot be restored: the API servers do not have secretbox/lost")
    );
    assert!(
        finding("secretbox/kept", Some("its checksum is wrong")).unwrap().ends_with("its checksum is wrong")
    );
}
