//! The agent continues from what a released agent stored on a node and in the cluster.

use std::fs;
use std::path::Path;

use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::{operators, setup_record, upgrade};
use host::fake::Fake;
use host::kube::KubeError;
use model::paths::{FORMATION, JOINING, SNAPSHOTS, STATUS_FILE};
use model::status::{State, Status};
use model::upgrade::{ASSIGNMENT, REPORT};
use serde_json::{Value, json};

use crate::support::{machine, run, spec};

fn fixture(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/released").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

const RELEASES: [&str; 5] = ["faf0e18", "121c2fb", "e6286544", "21dc7198", "a24548a8"];

/// The recorded nodes, each with the node of the same role in the test cluster.
const NODES: [(&str, &str); 5] =
    [("master1", "xcp1"), ("master2", "xcp2"), ("node1", "w1"), ("ha1", "ha1"), ("etcd1", "etcd1")];

#[test]
fn released_status_records_are_read_whole() {
    for release in RELEASES {
        for (node, _) in NODES {
            let text = fixture(&format!("{release}/nodes/{node}.status.json"));
            let status = Status::read(text.as_bytes()).unwrap();
            assert_eq!(json!(status), parsed(&text), "{release} {node}");
        }
    }
}

/// The IDs of the completed steps by which a node joins. The previous agent looks them up after a rollback.
fn join_steps(status: &Status) -> Vec<&str> {
    let completed = status.steps.iter().filter(|step| step.completed).map(|step| step.id.as_str());
    completed.filter(|id| ["init", "join", "etcd"].contains(id)).collect()
}

#[test]
fn a_node_of_a_release_does_not_join_again_and_can_roll_back() {
    for release in RELEASES {
        for (recorded, node) in NODES {
            let (spec, host) = (spec(node), machine(node));
            let joined = run(&spec, &host).joined;
            let mut record =
                Status::read(fixture(&format!("{release}/nodes/{recorded}.status.json")).as_bytes()).unwrap();
            // The recorded cluster has other names and addresses.
            record.joined = joined.into_iter().filter(|(key, _)| record.joined.contains_key(key)).collect();
            host.put(STATUS_FILE, &json!(record).to_string());
            if release == "faf0e18" {
                host.disk
                    .borrow_mut()
                    .files
                    .retain(|path, _| path != Path::new(FORMATION) && path != Path::new(JOINING));
            }

            for _ in 0..2 {
                host.boot();
                host.log.take();
                let status = crate::boot::start_agent(&host);
                assert_eq!(status.state, State::Done, "{release} {node}: {:?}", status.failure);
                let log = host.log.take();
                assert!(
                    !log.iter().any(|line| line.starts_with("run kubeadm ")),
                    "{release} {node}: {log:?}"
                );
                assert_eq!(join_steps(&status), join_steps(&record), "{release} {node}");
            }
        }
    }
}

#[test]
fn released_snapshot_metadata_is_read_whole() {
    for release in &RELEASES[1..] {
        let (host, text) = (Fake::new(), fixture(&format!("{release}/snapshot.json")));
        host.put(&format!("{SNAPSHOTS}/1/record.json"), &text);
        let snapshots = node::system::snapshots::list::all(&host).unwrap();
        assert_eq!(
            snapshots.iter().map(|snapshot| json!(snapshot.record)).collect::<Vec<_>>(),
            [parsed(&text)]
        );
    }
}

/// The API server's responses during an upgrade that this release coordinates.
struct RecordedUpgrade(&'static str);

const FIRST_UPGRADE: RecordedUpgrade = RecordedUpgrade("121c2fb");

impl Reader for RecordedUpgrade {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        let name = match path {
            "/api/v1/nodes" | "/api/v1/nodes?limit=500" => "nodes",
            "/api/v1/namespaces/kube-system/configmaps/kindling-upgrade" => "kube-system",
            "/api/v1/namespaces/kube-public/configmaps/kindling-upgrade" => "kube-public",
            _ => panic!("the release stored nothing at {path}"),
        };
        let mut response = parsed(&fixture(&format!("{}/upgrade/{name}.json", self.0)));
        // The recorded Nodes omit the UID, which the API server always returns.
        for node in response.get_mut("items").and_then(Value::as_array_mut).into_iter().flatten() {
            node["metadata"]["uid"] = node["metadata"]["name"].clone();
        }
        Ok(response.to_string())
    }
}

#[test]
fn first_upgrade_state_is_read_whole() {
    let state = upgrade::read(&FIRST_UPGRADE).unwrap().unwrap();
    let public = upgrade::read_public(&FIRST_UPGRADE).unwrap().unwrap();
    assert_eq!(public.upgrade_spec, state.upgrade_spec);

    let stored = &parsed(&fixture("121c2fb/upgrade/kube-system.json"))["data"];
    let mut plan = json!(state.upgrade_spec.plan);
    plan.as_object_mut().unwrap().retain(|key, _| key != "version" && key != "unsignedRollback");
    assert_eq!(plan, parsed(stored["plan"].as_str().unwrap()));
    let hosts = state.machines.iter().flat_map(|host| upgrade::set_host_status(host).data);
    let hosts: Vec<_> = hosts
        .filter(|(key, _)| stored.get(key).is_some())
        .map(|(key, value)| (key, value.unwrap()))
        .collect();
    assert!(!hosts.is_empty());
    for (key, value) in
        upgrade::config_map(&state.upgrade_spec, &state.stored_plan).data.into_iter().chain(hosts)
    {
        assert_eq!(parsed(&value), parsed(stored[&key].as_str().unwrap()), "{key}");
    }

    let mut compared = Vec::new();
    for node in FIRST_UPGRADE.read::<List<Node>>("/api/v1/nodes").unwrap().items {
        let member = upgrade::node_status(&node);
        for (key, value) in [(ASSIGNMENT, json!(member.assignment)), (REPORT, json!(member.report))] {
            if let Some(stored) = node.metadata.annotations.get(key) {
                assert_eq!(value, parsed(stored), "{key}");
                compared.push(key);
            }
        }
    }
    assert!(compared.contains(&ASSIGNMENT) && compared.contains(&REPORT));
}

#[test]
fn upgrade_plans_of_later_releases_are_read_whole() {
    for release in &RELEASES[2..] {
        let state = upgrade::read(&RecordedUpgrade(release)).unwrap().unwrap();
        let stored = &parsed(&fixture(&format!("{release}/upgrade/kube-system.json")))["data"];
        assert_eq!(json!(state.upgrade_spec.plan), parsed(stored["plan"].as_str().unwrap()), "{release}");
    }
}

#[test]
fn upgrade_status_keeps_its_released_json_keys() {
    let api = RecordedUpgrade("a24548a8");
    let state = upgrade::read(&api).unwrap().unwrap();
    let members: Vec<_> = api.nodes().unwrap().iter().map(upgrade::node_status).collect();
    let today = json!(workstation::client::rollout::status::Status::new(&state, &members));
    let released = parsed(&fixture("a24548a8/upgrade/status.json"));
    for key in ["version", "work", "image", "state"] {
        assert_eq!(today[key], released[key], "{key}");
    }
    assert!(released.as_object().unwrap().keys().all(|key| today.get(key).is_some()));
    assert!(released["nodes"]["master1"].is_string() && today["nodes"]["master1"].is_string());
}

/// The API server's responses after this release has applied a change, rotated the key and added an operator.
struct RecordedChanges(&'static str);

impl Reader for RecordedChanges {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        let name = match path.split('?').next().and_then(|path| path.rsplit('/').next()) {
            Some("clusterrolebindings") => "bindings",
            name => name.expect("a path has a last segment"),
        };
        Ok(fixture(&format!("{}/applied/{name}.json", self.0)))
    }
}

#[test]
fn what_a_release_has_applied_is_read_whole() {
    for release in &RELEASES[2..] {
        let api = RecordedChanges(release);
        let stored = |name: &str| parsed(&api.text(name).unwrap())["data"].clone();
        let record = setup_record::read(&api).unwrap();
        assert!(record.contains_key(setup_record::ENCRYPTION_KEY));
        assert_eq!(json!(record), stored("kindling-setup"));

        let state = upgrade::read(&api).unwrap().unwrap();
        assert_eq!(state.state(), model::upgrade::State::Done);
        assert_eq!(
            json!(state.upgrade_spec.plan),
            parsed(stored("kindling-upgrade")["plan"].as_str().unwrap())
        );

        let bindings = operators::bindings(&api).unwrap();
        let [binding] = &bindings[..] else { panic!("the release added one operator") };
        let cluster_role = binding.record.grant.as_ref().and_then(|it| it.cluster_role.as_deref());
        assert_eq!((binding.record.name.as_str(), cluster_role), ("colleague", Some("cluster-admin")));
        assert!(!binding.is_derived);
    }
}
