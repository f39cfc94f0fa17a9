//! Tests of planning, pre-checks and rollback, which share their fixtures.

mod rollback;

use std::time::Duration;

use serde_json::json;

use super::agents::Agents;
use super::describe::describe;
use super::plan::{ClusterState, all_upgraded, nodes_needing_download, upgrade_spec};
use super::prechecks::refusals;
use super::source::Image;
use crate::client::rollout::RolloutOptions;
use crate::client::rollout::estimate::Durations;
use crate::client::rollout::live::{Live, Overall, results};
use crate::client::rollout::refusal::Reason;
use crate::client::rollout::rounds::remaining;
use crate::client::rollout::status::Status;
use crate::client::rollout::workers::Workers;
use crate::project::cluster_file::Cluster;
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::upgrade::UpgradeState;
use model::role::types::RoleName;
use model::upgrade::{Assignment, Report};
use model::upgrade::{
    DesiredState, Done, Machine, NodeStatus, Phase, Plan, Source, Task, Upgrade, UpgradeSpec, Work,
};
use time::OffsetDateTime;

/// Builds a stopped upgrade and its nodes. kubeadm has upgraded the first `changed` control plane nodes.
fn stopped(to: &str, changed: usize) -> (UpgradeState, Vec<NodeStatus>) {
    let (from, to) = ("v1.36.3".parse().expect("a version"), to.parse().expect("a version"));
    let source = Source { url: "http://images.example/".into(), sums: "0".repeat(64) };
    let plan = Plan::new(
        "a",
        to,
        Work::Upgrade(Upgrade { before: Some("old".into()), ..Upgrade::new("new", source, from) }),
    );
    let upgrade_spec = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: 0 };
    let members = ["cp1", "cp2", "cp3", "w1"].into_iter().enumerate().map(|(n, name)| {
        let role = if name == "w1" { RoleName::Worker } else { RoleName::ControlPlane };
        let done = if n < changed { Done::Kubeadm } else { Done::Staged };
        let report = Report { plan: "a".into(), attempt: 1, done, failed: None, check: None };
        let machine = Machine { role, address: [10, 0, 0, 1].into() };
        NodeStatus {
            image: Some("old".into()),
            report: Some(report),
            ..NodeStatus::unreported(name, &machine)
        }
    });
    let members = members.collect();
    let upgrade_state = UpgradeState {
        upgrade_spec,
        phase: Phase::Stopped,
        message: String::new(),
        kubelets: from,
        machines: vec![],
        pause_at: None,
        blocked_since: None,
        stored_plan: Default::default(),
        stopping: None,
        has_network: false,
        origin: Default::default(),
        previous: None,
        resource_version: None,
    };
    (upgrade_state, members)
}

fn image(kubernetes: &str) -> Image {
    Image {
        version: "new".into(),
        kubernetes: kubernetes.parse().expect("a version"),
        sums: String::new(),
        signature: None,
        location: super::source::ImageLocation::Url(String::new()),
    }
}

/// The upgrade was aborted after kubeadm on the first control plane node wrote the new version to `kubeadm-config`.
#[test]
fn new_upgrade_completes_an_aborted_one() {
    let node = r#"{"metadata": {"name": "cp2", "uid": "1"}, "status": {"nodeInfo": {"kubeletVersion": "v1.36.3"},
        "conditions": [{"type": "Ready", "status": "True"}]}}"#;
    let kept = r#"{"metadata": {"name": "kubeadm-config", "uid": "2"}, "data": {"ClusterConfiguration": "kubernetesVersion: v1.37.2"}}"#;
    let before = ClusterState {
        nodes: &[serde_json::from_str(node).expect("a Node")],
        kubeadm: ClusterConfiguration::of(&serde_json::from_str(kept).expect("a ConfigMap")),
        kubelet: None,
        last: None,
        cluster: None,
        overrides: &Default::default(),
    };
    let pace = RolloutOptions { workers: Workers::Count(1), drain: 15, health_timeout: 10, windows: vec![] };
    let plan = upgrade_spec(&before, &image("v1.37.2"), String::new(), pace, OffsetDateTime::UNIX_EPOCH).plan;
    assert!(plan.changes_kubernetes() && plan.etcd_patch().is_some(), "{plan:?}");
    assert_eq!(refusals(&before, &image("v1.37.2")), []);
    assert_eq!(refusals(&before, &image("v1.38.0"))[0].reason, Reason::SkipsMinorVersion);
    assert_eq!(refusals(&before, &image("v1.36.3"))[0].reason, Reason::Downgrade);
}

#[test]
fn upgrade_of_the_remaining_nodes_records_their_image_for_a_rollback() {
    let previous = |images: &[&str]| {
        let node = |image: &&str| {
            let metadata =
                serde_json::json!({ "name": image, "uid": "1", "labels": { "kindling/image": image } });
            serde_json::from_value(serde_json::json!({ "metadata": metadata })).expect("a Node")
        };
        let nodes: Vec<_> = images.iter().map(node).collect();
        let overrides = &Default::default();
        let before = ClusterState {
            nodes: &nodes,
            kubeadm: None,
            kubelet: None,
            last: None,
            cluster: None,
            overrides,
        };
        let options =
            RolloutOptions { workers: Workers::Count(1), drain: 15, health_timeout: 10, windows: vec![] };
        let spec =
            upgrade_spec(&before, &image("v1.37.2"), String::new(), options, OffsetDateTime::UNIX_EPOCH);
        let Work::Upgrade(upgrade) = spec.plan.work else { panic!("not an upgrade") };
        upgrade.before
    };
    assert_eq!(previous(&["new", "old", "old"]).as_deref(), Some("old"));
    assert_eq!(previous(&["new", "old", "older"]), None);
}

#[test]
fn upgrade_is_unneeded_only_if_every_included_node_runs_the_image() {
    let node = |(name, image): (&str, &str)| {
        let metadata = serde_json::json!({ "name": name, "uid": "1", "labels": { "kindling/image": image } });
        serde_json::from_value(serde_json::json!({ "metadata": metadata })).expect("a Node")
    };
    for (worker, skip, expected) in [("new", None, true), ("old", None, false), ("old", Some("w1"), true)] {
        let nodes = &[("cp1", "new"), ("w1", worker)].map(node);
        let skip = skip.into_iter().map(String::from).collect();
        let overrides = &crate::client::rollout::overrides::Overrides { skip, ..Default::default() };
        let before =
            ClusterState { nodes, kubeadm: None, kubelet: None, last: None, cluster: None, overrides };
        assert_eq!(all_upgraded(&before, &image("v1.37.2"), &Default::default()).is_some(), expected);
    }
}

#[test]
fn upgrade_is_refused_if_the_agents_cannot_finish_it() {
    let names = ["master1", "master2", "master3"];
    let node = |name: &str| {
        let labels = json!({ "node-role.kubernetes.io/control-plane": "" });
        let node = json!({ "metadata": { "name": name, "uid": "1", "labels": labels },
            "status": { "nodeInfo": { "kubeletVersion": "v1.36.3" } } });
        serde_json::from_value(node).expect("a Node")
    };
    let nodes = names.map(node);
    let text = include_str!("../../../tests/data/cluster/invalid/warn-endpoint-is-one-of-three-nodes.toml");
    let (old, released) = (&json!({ "kindling": "0.4.0" }), &json!({ "kindling": "0.5.0" }));
    let (current, unknown) = (&json!({ "kindling": "0.10.0", "upgrade_agent": 1 }), &json!(null));
    for (host, agents, kubernetes, expected) in [
        ("10.0.0.101", &[released; 3][..], "v1.37.2", "the endpoint reaches only master1"),
        ("master2", &[released; 3], "v1.36.4", "the endpoint reaches only master2"),
        ("10.0.0.101", &[released; 3], "v1.36.3", ""),
        ("10.0.0.101", &[released], "v1.37.2", ""),
        ("10.0.0.100", &[released; 3], "v1.37.2", ""),
        ("10.0.0.101", &[current; 3], "v1.37.2", ""),
        ("10.0.0.100", &[current, released, current], "v1.37.2", "master2 runs release 0.5.0"),
        ("10.0.0.100", &[current, released, current], "v1.36.3", ""),
        ("10.0.0.100", &[released, old, current], "v1.36.3", "these nodes run a release before 0.5.0"),
        ("10.0.0.100", &[current, unknown, current], "v1.37.2", ""),
    ] {
        let text = text.replace("host = \"10.0.0.101\"", &format!("host = \"{host}\""));
        let (cluster, _) =
            Cluster::parse(model::text::input::Source::new("cluster.toml", text)).expect("a cluster");
        let (nodes, overrides) = (&nodes[..agents.len()], &Default::default());
        let kubeadm = serde_json::from_value(json!({ "kubernetesVersion": "v1.36.3" })).ok();
        let before = ClusterState { nodes, kubeadm, kubelet: None, last: None, cluster: None, overrides };
        let read = names
            .iter()
            .zip(agents)
            .map(|(name, it)| (name.to_string(), serde_json::from_value((*it).clone()).ok()));
        let read = Agents(read.collect());
        let cause =
            read.refusal(&before, &image(kubernetes), Some(&cluster)).map(|it| it.cause).unwrap_or_default();
        assert_eq!(cause.split([',', ':']).next(), Some(expected), "{host} {agents:?} {kubernetes}");
        assert_eq!(read.warning().is_some(), agents.contains(&unknown));
    }
}

#[test]
fn resume_needs_the_source_if_a_node_rolled_back_or_never_staged() {
    let (upgrade_state, mut members) = stopped("v1.37.2", 3);
    assert!(nodes_needing_download(&upgrade_state, &members).is_empty());
    members[3].report = None;
    assert_eq!(nodes_needing_download(&upgrade_state, &members), [members[3].name.as_str()]);
    members[0].assignment = Some(Assignment::new("a", 1, Task::Boot, 0));
    members[0].report.as_mut().expect("it has one").failed = Some("it was left again".into());
    assert_eq!(nodes_needing_download(&upgrade_state, &members), [0, 3].map(|it| members[it].name.as_str()));
}

#[test]
fn two_control_plane_nodes_are_refused_only_with_stacked_etcd() {
    let node = |name: &str| {
        let metadata = serde_json::json!({ "name": name, "uid": name, "labels": { "node-role.kubernetes.io/control-plane": "" } });
        let status = serde_json::json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        serde_json::from_value(serde_json::json!({ "metadata": metadata, "status": status })).unwrap()
    };
    for (etcd, expected) in [("local", &[Reason::TwoControlPlaneNodes][..]), ("external", &[])] {
        let kubeadm = serde_json::json!({ "kubernetesVersion": "v1.37.2", "etcd": { etcd: {} } });
        let before = ClusterState {
            nodes: &["cp1", "cp2"].map(node),
            kubeadm: serde_json::from_value(kubeadm).ok(),
            kubelet: None,
            last: None,
            cluster: None,
            overrides: &Default::default(),
        };
        let reasons: Vec<Reason> = refusals(&before, &image("v1.37.2")).iter().map(|it| it.reason).collect();
        assert_eq!(reasons, expected);
    }
}

#[test]
fn json_status_has_the_state_and_reason_of_the_upgrade_and_each_node() {
    let (mut upgrade_state, mut members) = stopped("v1.37.2", 1);
    let json = |upgrade_state: &_, members: &[_]| serde_json::json!(Status::new(upgrade_state, members));
    let status = json(&upgrade_state, &members);
    assert_eq!([&status["state"], &status["reason"]], ["stopped", "timed-out"]);
    assert_eq!(status["node_states"]["cp1"]["state"], "waiting-to-drain");
    assert_eq!(status["node_states"]["w1"]["state"], "staged");

    members[1].assignment = Some(Assignment::new("a", 1, Task::Kubeadm, 0));
    members[1].report.as_mut().expect("a report").failed = Some("no space".into());
    let status = json(&upgrade_state, &members);
    assert_eq!(status["reason"], "kubeadm-failed");
    assert_eq!(
        status["node_states"]["cp2"],
        serde_json::json!({ "state": "failed", "reason": "kubeadm-failed" })
    );
    assert_eq!(status["nodes"]["cp2"], "failed: no space");

    for (phase, desired_state, state) in [
        (Phase::Running, DesiredState::Run, "running"),
        (Phase::Running, DesiredState::Pause, "paused"),
        (Phase::Running, DesiredState::Abort, "aborting"),
        (Phase::Done, DesiredState::Abort, "aborted"),
        (Phase::Done, DesiredState::Run, "done"),
    ] {
        (upgrade_state.phase, upgrade_state.upgrade_spec.desired_state) = (phase, desired_state);
        let status = json(&upgrade_state, &members);
        assert!(status["state"] == state && status["reason"].is_null(), "{status}");
    }
}

#[test]
fn docker_node_blocks_an_upgrade_to_1_38_unless_it_is_skipped() {
    let node = r#"{"metadata": {"name": "w1", "uid": "1"}, "status": {"conditions": [{"type": "Ready", "status": "True"}],
        "nodeInfo": {"kubeletVersion": "v1.37.2", "containerRuntimeVersion": "docker://26.1.5"}}}"#;
    let kept = r#"{"metadata": {"name": "kubeadm-config", "uid": "2"}, "data": {"ClusterConfiguration": "kubernetesVersion: v1.37.2"}}"#;
    let before = ClusterState {
        nodes: &[serde_json::from_str(node).expect("a Node")],
        kubeadm: ClusterConfiguration::of(&serde_json::from_str(kept).expect("a ConfigMap")),
        kubelet: None,
        last: None,
        cluster: None,
        overrides: &Default::default(),
    };
    assert_eq!(refusals(&before, &image("v1.37.3")), []);
    let [refusal] = &refusals(&before, &image("v1.38.0"))[..] else { panic!("one refusal is expected") };
    assert!(
        refusal.reason == Reason::UnsupportedRuntime && refusal.remedy.contains("containerd"),
        "{refusal:?}"
    );
    let overrides =
        &crate::client::rollout::overrides::Overrides { skip: vec!["w1".into()], ..Default::default() };
    assert_eq!(refusals(&ClusterState { overrides, ..before }, &image("v1.38.0")), []);
}

/// Describes a minor upgrade of three control plane nodes and `count` workers.
fn described(count: usize, workers: Workers) -> String {
    let node = |n: usize| {
        let (name, role) =
            if n < 3 { (format!("cp{n}"), "control-plane") } else { (format!("w{n}"), "worker") };
        let labels =
            serde_json::json!({ format!("node-role.kubernetes.io/{role}"): "", "kindling/image": "old" });
        let status = serde_json::json!({ "nodeInfo": { "kubeletVersion": "v1.36.3" } });
        serde_json::from_value(serde_json::json!({ "metadata": { "name": name, "uid": "1", "labels": labels }, "status": status })).expect("a Node")
    };
    let kubeadm = serde_json::from_value(serde_json::json!({ "kubernetesVersion": "v1.36.3" })).ok();
    let (nodes, overrides) = (&Vec::from_iter((0..3 + count).map(node)), &Default::default());
    let before = ClusterState { nodes, kubeadm, kubelet: None, last: None, cluster: None, overrides };
    let options = RolloutOptions { workers, drain: 15, health_timeout: 10, windows: vec![] };
    let spec = upgrade_spec(&before, &image("v1.37.2"), String::new(), options, OffsetDateTime::UNIX_EPOCH);
    describe(&before, &spec.plan, &Default::default()).to_string()
}

#[test]
fn plan_estimates_its_rounds_and_suggests_a_share_only_to_a_large_cluster() {
    let small = described(2, Workers::Count(1));
    assert!(small.ends_with("about 8 minutes, on fast nodes with quick drains"), "{small}");
    assert!(small.contains("whichever coordinates the upgrade last: cp0, cp1, cp2"), "{small}");
    let large = described(100, Workers::Count(1));
    assert!(
        large.contains("about 93 minutes") && large.contains("with --workers 10%: about 19 minutes"),
        "{large}"
    );
    let ramped = described(100, Workers::Percent(10));
    assert!(
        ramped.contains("up to 10 at a time")
            && ramped.ends_with("about 19 minutes, on fast nodes with quick drains"),
        "{ramped}"
    );
}

#[test]
fn terminal_shows_the_active_nodes_what_blocks_them_and_the_remaining_time() {
    let (state, mut members) = stopped("v1.37.2", 3);
    let (spec, mut live) = (&state.upgrade_spec, Live::default());
    let measured = r#"{"version": 1, "seconds": {"control-plane": 63, "workers": 53}}"#;
    let durations: Durations = serde_json::from_str(measured).expect("version 1");
    let mut shown = |members: &[NodeStatus], message| {
        let rounds = remaining(&spec.plan, members);
        let time_left = Some(durations.total(&rounds));
        let overall =
            Overall { elapsed: Duration::from_secs(7), rounds_left: rounds.values().sum(), time_left };
        Vec::from_iter(live.lines(spec, members, message, &overall).iter().map(|it| it.trim().to_owned()))
    };
    assert_eq!(shown(&members, ""), ["[    7 s] 0 of 4 steps done, about 5 min left"]);
    members[1].image = Some("new".into());
    members[2].assignment = Some(Assignment::new("a", 1, Task::Drain, 0));
    assert_eq!(
        shown(&members, "cp3: a budget blocks a/b; cp3: draining"),
        [
            "cp3: draining",
            "coordinator: cp3: a budget blocks a/b",
            "[    7 s] 1 of 4 steps done, about 3 min left"
        ]
    );
    assert_eq!(results(spec, &members), [("cp2".into(), "upgraded".into())].into());
}
