//! What a machine keeps from its join on: recorded then, and compared before anything is written.

use std::path::Path;

use crate::support::{kubernetes, machine, run, spec};
use host::fake::{Cut, Fake};
use model::role::NodeSpec;
use model::role::types::RuntimeName;
use model::status::{State, StepState};

const STATUS: &str = "/var/lib/kindling/status.json";

/// The record without what `change` takes out of it, as another version of Kindling left it.
fn rewrite(host: &Fake, change: impl FnOnce(&mut serde_json::Map<String, serde_json::Value>)) {
    let text = host.text(STATUS).expect("a run leaves a record");
    let mut record: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
    change(record.as_object_mut().expect("an object"));
    host.put(STATUS, &record.to_string());
}

/// Files but the record, which says that the run failed.
fn files(host: &Fake) -> host::fake::Disk {
    let mut disk = host.disk.borrow().clone();
    disk.files.remove(Path::new(STATUS));
    disk
}

type Change = fn(&mut NodeSpec);

/// What a seed may say differently, and how it is refused.
const CHANGES: [(&str, Change, &str); 8] = [
    (
        "w1",
        |spec| spec.name = "w9".parse().unwrap(),
        "the node's name has changed from w1 to w9 since this node joined",
    ),
    (
        "cp2",
        |spec| spec.network.address = "10.0.0.19/24".parse().unwrap(),
        "the node's address has changed from 10.0.0.12 to 10.0.0.19 since this node joined",
    ),
    (
        "cp1",
        |spec| kubernetes(spec).unwrap().networking.pods = "10.200.0.0/16".parse().unwrap(),
        "the pod CIDR has changed from 10.244.0.0/16 to 10.200.0.0/16 since this node joined",
    ),
    (
        "cp2",
        |spec| kubernetes(spec).unwrap().networking.services = "10.100.0.0/16".parse().unwrap(),
        "the service CIDR has changed from 10.96.0.0/12 to 10.100.0.0/16 since this node joined",
    ),
    (
        "w1",
        |spec| kubernetes(spec).unwrap().networking.dns_domain = "kang.test".parse().unwrap(),
        "the cluster's DNS domain has changed from cluster.local to kang.test since this node joined",
    ),
    (
        "xcp2",
        |spec| spec.endpoint.port = 7443,
        "the control plane endpoint has changed from kubeapi.test:6443 to kubeapi.test:7443 since this node joined",
    ),
    (
        "w1",
        |spec| kubernetes(spec).unwrap().runtime = RuntimeName::Crio,
        "the container runtime's socket has changed from unix:///run/containerd/containerd.sock to unix:///run/crio/crio.sock since this node joined",
    ),
    (
        "etcd1",
        |spec| spec.network.address = "10.0.0.49/24".parse().unwrap(),
        "the node's address has changed from 10.0.0.41 to 10.0.0.49 since this node joined",
    ),
];

#[test]
fn what_a_node_joined_with_is_refused_by_name_when_it_changes_and_nothing_is_written() {
    for (node, change, cause) in CHANGES {
        let (old, host) = (spec(node), machine(node));
        let mut new = old.clone();
        change(&mut new);
        assert_eq!(run(&old, &host).state, State::Done, "{node}");
        let before = files(&host);
        let failure = run(&new, &host).failure.unwrap_or_else(|| panic!("{cause}"));
        assert_eq!(failure.step, "preflight", "{failure:?}");
        assert!(failure.cause.split("; ").any(|part| part == cause), "{failure:?}");
        assert!(!failure.retry && failure.remedy.contains("restore the previous value"), "{failure:?}");
        assert!(files(&host) == before, "{cause}");

        let status = run(&old, &host);
        assert_eq!(status.state, State::Done, "{cause}: {:?}", status.failure);
        assert!(status.steps.iter().all(|step| step.state == StepState::Unchanged), "{cause}");
    }
}

/// The steps of another role know nothing of the join.
#[test]
fn a_machine_keeps_its_role_and_is_a_node_as_before_when_it_has_it_again() {
    for (node, other, was) in
        [("cp1", "w1", "control-plane"), ("w1", "ha1", "worker"), ("etcd1", "w1", "etcd")]
    {
        let (spec, host) = (spec(node), machine(node));
        assert_eq!(run(&spec, &host).state, State::Done, "{node}");
        let begun = host.log.borrow().len();
        let mut new = crate::support::spec(other);
        (new.name, new.network, new.hosts) = (spec.name.clone(), spec.network.clone(), spec.hosts.clone());
        let failure = run(&new, &host).failure.expect("it has another role");
        let cause =
            format!("the node's role has changed from {was} to {} since this node joined", new.role_name());
        assert!(failure.cause.starts_with(&cause) && !failure.retry, "{failure:?}");

        let status = run(&spec, &host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        let log = host.log.borrow()[begun..].join("\n");
        assert!(!log.contains("run kubeadm"), "{node}: {log}");
    }
}

/// A later seed may be one that the cluster helped to render.
#[test]
fn peers_the_vips_settings_and_whether_the_seed_only_joins_may_change() {
    let (mut spec, host) = (spec("cp1"), machine("cp1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    let model::role::Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane") };
    role.joins = true;
    role.peers.pop();
    role.vrrp.as_mut().expect("it may hold the VIP").priority -= 1;
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(!host.log.borrow().iter().any(|line| line.starts_with("run kubeadm join")));
}

#[test]
fn a_machine_that_has_not_joined_may_get_other_values() {
    let (mut spec, host) = (spec("w1"), machine("w1"));
    host.cluster_is_up.set(false);
    assert_eq!(run(&spec, &host).failure.expect("no cluster answers").step, "join");
    kubernetes(&mut spec).unwrap().networking.pods = "10.200.0.0/16".parse().unwrap();
    host.cluster_is_up.set(true);
    assert_eq!(run(&spec, &host).state, State::Done);
}

/// As an earlier image left it, or one that knew fewer settings.
#[test]
fn a_node_without_the_record_gets_it_at_its_next_good_run_and_not_before() {
    let (old, host) = (spec("w1"), machine("w1"));
    run(&old, &host);
    let mut new = old.clone();
    kubernetes(&mut new).unwrap().networking.pods = "10.200.0.0/16".parse().unwrap();
    for forget in ["all", "pods"] {
        rewrite(&host, |record| {
            let joined = record["joined"].as_object_mut().expect("it is recorded");
            if forget == "all" { joined.clear() } else { drop(joined.remove(forget)) }
        });
        host.boot();
        host.cluster_is_up.set(false);
        assert!(run(&new, &host).failure.is_some_and(|failure| failure.step != "preflight"), "{forget}");
        host.cluster_is_up.set(true);
        assert_eq!(run(&old, &host).state, State::Done, "{forget}: a run that failed has recorded nothing");
        let failure = run(&new, &host).failure.expect("it is recorded now");
        assert!(
            failure.cause.starts_with("the pod CIDR has changed from 10.244.0.0/16"),
            "{forget}: {failure:?}"
        );
        assert_eq!(run(&old, &host).state, State::Done, "{forget}");
    }
}

/// What a later version records is not this one's to remove.
#[test]
fn the_record_keeps_what_this_version_does_not_know() {
    let (spec, host) = (spec("w1"), machine("w1"));
    run(&spec, &host);
    rewrite(&host, |record| {
        record["joined"]["later"] = "x".into();
    });
    let status = run(&spec, &host);
    assert_eq!((status.state, status.joined.get("later").map(String::as_str)), (State::Done, Some("x")));
    assert!(host.text(STATUS).is_some_and(|text| text.contains("\"later\": \"x\"")));
}

/// The record is there as soon as the join counts as done.
#[test]
fn no_power_cut_leaves_a_node_that_joined_without_the_record() {
    for cut in [Cut::Before, Cut::After] {
        for n in 1.. {
            let (spec, host) = (spec("w1"), machine("w1"));
            host.cut_power_at(n, cut);
            run(&spec, &host);
            if !host.was_cut() {
                break;
            }
            let Some(text) = host.text(STATUS) else { continue };
            let status = model::status::Status::read(text.as_bytes()).expect("it is whole");
            let has_joined = status.steps.iter().any(|step| step.id == "join" && step.completed);
            assert_eq!(has_joined, !status.joined.is_empty(), "{cut:?} effect {n}");
        }
    }
}

#[test]
fn clone_is_told_to_get_a_fresh_disk_and_to_leave_the_original() {
    let (original, host) = (spec("w1"), machine("w1"));
    assert_eq!(run(&original, &host).state, State::Done);
    let mut clone = original.clone();
    clone.name = "w2".parse().unwrap();
    clone.network.address = "10.0.0.29/24".parse().unwrap();
    let remedy = run(&clone, &host).failure.unwrap().remedy;
    assert!(
        remedy.starts_with("if this VM is a clone of w1, power it off, and boot a fresh copy"),
        "{remedy}"
    );
}
