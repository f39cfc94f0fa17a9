//! The agent continues from what a released agent stored on a node.

use std::fs;
use std::path::Path;

use model::paths::{FORMATION, JOINING, STATUS_FILE};
use model::status::{State, Status};
use serde_json::{Value, json};

use crate::support::{machine, run, spec};

fn fixture(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/released").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// The releases whose nodes have been recorded.
const RELEASES: [&str; 1] = ["faf0e18"];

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
                let status = run(&spec, &host);
                assert_eq!(status.state, State::Done, "{release} {node}: {:?}", status.failure);
                let log = host.log.take();
                assert!(!log.iter().any(|line| line.starts_with("kubeadm ")), "{release} {node}: {log:?}");
                assert_eq!(join_steps(&status), join_steps(&record), "{release} {node}");
            }
        }
    }
}
