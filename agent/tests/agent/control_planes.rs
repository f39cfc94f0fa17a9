//! Tests that a node sees the control plane nodes that were added after its seed was rendered.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use host::fake::Fake;
use model::paths::{CONTROL_PLANES, ETCD_MEMBER, LEARNED_SERVERS};
use model::role::types::HostOrAddress;
use model::role::{NodeSpec, Role};
use model::status::State;
use node::backup::restore::Restore;
use node::system::control_planes::{known, refresh};
use node::system::snapshots::take::Snapshotter;
use node::system::split_brain;
use serde_json::json;

use crate::support::{machine, run, spec};

/// The address of cp4, which is in no role file.
const ADDED: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 14);
const ROLE_FILE_PEERS: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 0, 0, 12), Ipv4Addr::new(10, 0, 0, 13)];

/// cp1, as the only control plane node that the API lists.
fn control_plane() -> Fake {
    let host = machine("cp1");
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
    host.put(ETCD_MEMBER, "the cluster's data");
    host.cluster_is_up.set(true);
    host
}

/// cp1's spec in a cluster that was created with one control plane node.
fn without_peers() -> NodeSpec {
    let mut spec = spec("cp1");
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane node") };
    role.peers.clear();
    spec
}

fn publish_added_node(host: &Fake) {
    host.cluster.borrow_mut().control_planes.get_or_insert_default().insert("cp4".into(), ADDED.to_string());
}

/// Makes this node's API server and etcd member unreachable, as well as those of the other nodes.
fn stop_cluster(host: &Fake) {
    host.cluster_is_up.set(false);
    host.disk.borrow_mut().enabled.remove("kubelet.service");
    host.boot();
}

fn snapshot(host: &Fake) -> PathBuf {
    Snapshotter { host, spec: &spec("cp1") }.take().expect("etcd is running").directory
}

/// Checks that a restore is refused while cp4 is powered on, and only then.
fn assert_added_node_blocks_restore(host: &Fake, snapshot: &Path) {
    let restore = Restore { host, spec: &spec("cp1"), snapshot, keys: None, fenced: &[] };
    restore.plan().expect("all other nodes are powered off");
    host.cluster.borrow_mut().powered_on.insert(ADDED.into());
    let before = host.outcome();
    let error = restore.run(&mut |_| {}).expect_err("cp4 is powered on");
    assert!(!error.retry && error.cause.ends_with("is still running on 10.0.0.14"), "{error}");
    assert!(host.outcome() == before);
}

#[test]
fn restore_is_refused_while_a_recorded_node_is_running() {
    let host = control_plane();
    let snapshot = snapshot(&host);
    publish_added_node(&host);
    refresh(&host, &spec("cp1")).expect("the API responds");
    stop_cluster(&host);
    assert_added_node_blocks_restore(&host, &snapshot);
}

#[test]
fn restore_is_refused_while_a_proxy_backend_is_running() {
    let host = control_plane();
    let snapshot = snapshot(&host);
    host.put(LEARNED_SERVERS, r#"{"named": {"cp1": "10.0.0.11", "cp4": "10.0.0.14"}, "removed": []}"#);
    stop_cluster(&host);
    assert_added_node_blocks_restore(&host, &snapshot);
}

#[test]
fn restore_is_refused_while_a_member_of_the_local_etcd_is_running() {
    let host = control_plane();
    let snapshot = snapshot(&host);
    host.cluster.borrow_mut().members.push(("cp4".into(), format!("https://{ADDED}:2380")));
    host.cluster_is_up.set(false);
    assert_added_node_blocks_restore(&host, &snapshot);
}

#[test]
fn corrupt_record_blocks_a_restore_but_not_the_kubelet() {
    let (host, spec) = (control_plane(), spec("cp1"));
    let snapshot = snapshot(&host);
    host.put(CONTROL_PLANES, "[");
    split_brain::check(&host, &spec).expect("the role file's peers list this node");
    stop_cluster(&host);
    let error = Restore { host: &host, spec: &spec, snapshot: &snapshot, keys: None, fenced: &[] }
        .plan()
        .expect_err("the record is corrupt");
    assert!(error.cause.contains(CONTROL_PLANES) && error.remedy.contains("only a cache"), "{error}");
}

#[test]
fn stale_etcd_data_is_detected_through_an_added_node() {
    let (host, spec) = (control_plane(), without_peers());
    publish_added_node(&host);
    refresh(&host, &spec).expect("the API responds");
    host.cluster.borrow_mut().members = vec![("cp4".into(), format!("https://{ADDED}:2380"))];
    let error = split_brain::check(&host, &spec).expect_err("cp4 does not list this node");
    assert!(error.cause.contains("etcd on 10.0.0.14"), "{error}");
}

/// Makes the node's own address the endpoint.
pub fn use_as_endpoint(spec: &mut NodeSpec) {
    (spec.endpoint.host, spec.endpoint.vip) = (HostOrAddress::Address(spec.address()), None);
    spec.endpoint.port = model::ports::API_SERVER;
}

#[test]
fn labeled_nodes_and_registered_peers_count_before_they_are_published() {
    let host = control_plane();
    let node = |name: &str, address: &str, label: &str| {
        json!({
            "metadata": { "name": name, "uid": name, "labels": { label: "" } },
            "status": { "addresses": [{ "type": "InternalIP", "address": address }] },
        })
    };
    let nodes = [
        node("cp2", "10.0.0.12", "zone"),
        node("cp4", "10.0.0.14", "node-role.kubernetes.io/control-plane"),
        node("w1", "10.0.0.21", "zone"),
    ];
    host.cluster.borrow_mut().answers.insert("/api/v1/nodes".into(), json!({ "items": nodes }));
    refresh(&host, &spec("cp1")).unwrap();
    assert_eq!(known(&host, &without_peers()), [ROLE_FILE_PEERS[0], ADDED]);
}

#[test]
fn role_file_and_record_are_combined_while_the_api_is_down() {
    let (host, spec) = (control_plane(), spec("cp1"));
    publish_added_node(&host);
    refresh(&host, &spec).expect("the API responds");
    stop_cluster(&host);
    refresh(&host, &spec).expect_err("the API is down");
    assert_eq!(known(&host, &spec), [ROLE_FILE_PEERS[0], ROLE_FILE_PEERS[1], ADDED]);
}

#[test]
fn removed_node_is_dropped_from_the_record() {
    let (host, spec) = (control_plane(), spec("cp1"));
    publish_added_node(&host);
    refresh(&host, &spec).expect("the API responds");
    host.cluster.borrow_mut().control_planes.get_or_insert_default().remove("cp4");
    refresh(&host, &spec).expect("the API responds");
    assert_eq!(known(&host, &spec), ROLE_FILE_PEERS);
}

#[test]
fn clone_does_not_start_etcd_unless_the_network_answers_every_probe() {
    use node::system::address_conflict::{calibrate, check};
    let spec = spec("cp1");
    for network_answers in [false, true] {
        let host = control_plane();
        let clone = |host: &Fake| {
            let clone = host.clone();
            clone.cluster.borrow_mut().powered_on.clear();
            clone.put("/fake/twin", "");
            clone
        };
        check(&clone(&host), &spec).expect("nothing is known about the network yet");
        host.cluster.borrow_mut().powered_on.extend([std::net::IpAddr::from(spec.address())]);
        if network_answers {
            host.put("/fake/twin", "");
        }
        calibrate(&host, &spec).unwrap();
        assert_eq!(check(&clone(&host), &spec).is_ok(), network_answers);
        host.put("/fake/twin", "");
        check(&host, &spec).expect("the original's kubelet may restart");
    }
}
