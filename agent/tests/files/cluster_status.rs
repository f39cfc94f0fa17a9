//! `kindling status`, on what the API of a real cluster answered: a control plane and two workers, and its Nodes again
//! after one machine was powered off (`data/survey/record`).

mod dns;
mod nodes;
mod ports;
mod snapshots;
mod workloads;

use std::ops::{Deref, DerefMut};

use host::api::objects::{Controller, Lease, List, Node, Pod, Time, Version};
use model::node_api::views::NodeStatus;
use model::status::State;
use model::text::input::Source;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};
use workstation::client::node_api::{Cause, NodeError};
use workstation::health::{
    self, Api, ApiServerProbe, Certificate, ClusterStatus, Observation, Probe, Refusal, Token,
};
use workstation::project::cluster_file::Cluster;

/// A cluster file and an observation. It dereferences to the API's part.
struct Case {
    cluster: Cluster,
    observed: Observation,
    now: OffsetDateTime,
}

impl Deref for Case {
    type Target = Api;

    fn deref(&self) -> &Api {
        self.observed.api().expect("the API has responded")
    }
}

impl DerefMut for Case {
    fn deref_mut(&mut self) -> &mut Api {
        self.observed.api.as_mut().and_then(|it| it.as_mut().ok()).expect("the API has responded")
    }
}

fn evaluate(case: &Case) -> ClusterStatus {
    health::evaluate(Some(&case.cluster), &case.observed)
}

/// Returns a cluster file with the recorded nodes, followed by `more`, each as a name and a role.
fn cluster(more: &[(&str, &str)]) -> Cluster {
    let nodes = [("cp1", "control-plane"), ("w1", "worker"), ("w2", "worker")];
    let by = if more.iter().any(|(_, role)| *role == "load-balancer") { "load-balancer" } else { "stacked" };
    let mut text = r#"version = 1
name = "survey"
kubernetes = "v1.37.2"
endpoint = { host = "10.0.0.10", vip = "10.0.0.10", by = "BY", proxy = "haproxy" }
network = { gateway = "10.0.0.2", dns = ["10.0.0.2"] }
[nodes]
"#
    .replace("BY", by);
    for (n, (name, role)) in nodes.iter().chain(more).enumerate() {
        text += &format!("{name} = {{ role = \"{role}\", address = \"10.0.0.{}/24\" }}\n", 11 + n);
    }
    Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|report| panic!("{report}")).0
}

fn workload(namespace: &str, name: &str, spec: Value, status: Value) -> Controller {
    of(
        json!({ "metadata": { "namespace": namespace, "name": name, "uid": name }, "spec": spec, "status": status }),
    )
}

fn healthy_report() -> NodeStatus {
    NodeStatus { agent: Some(State::Done), joined: true, ..NodeStatus::default() }
}

fn of<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object as the API has it")
}

fn nodes(name: &str) -> Vec<Node> {
    recorded::<List<Node>>(name).items
}

fn recorded<T: DeserializeOwned>(name: &str) -> T {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/survey").join(name);
    serde_json::from_slice(&std::fs::read(path).expect(name)).expect(name)
}

fn dns_pods(pods: &mut [Pod]) -> impl Iterator<Item = &mut Pod> {
    pods.iter_mut().filter(|pod| pod.metadata.is_labelled("k8s-app", "kube-dns"))
}

fn answers() -> Case {
    let now = OffsetDateTime::UNIX_EPOCH + Duration::days(20_000);
    let certificate = Certificate { ends: now + Duration::days(364), serial: "1".into() };
    let mut pods = recorded::<List<Pod>>("pods.json").items;
    // The recording has no owners.
    for pod in pods.iter_mut().filter(|it| !it.is_mirror()) {
        let owner = pod.name().rsplit_once('-').expect("a generated name").0.to_owned();
        let kind = if owner.starts_with("coredns") { "ReplicaSet" } else { "DaemonSet" };
        pod.metadata.owner_references =
            of(json!([{ "apiVersion": "apps/v1", "kind": kind, "name": owner, "controller": true }]));
    }
    let on_all = || json!({ "desiredNumberScheduled": 3, "currentNumberScheduled": 3 });
    let led_to = |pod: &mut Pod| json!({ "addresses": [pod.status.pod_ip], "conditions": { "ready": true } });
    let endpoints: Vec<Value> = dns_pods(&mut pods).map(led_to).collect();
    let api = Api {
        server: "10.0.0.10:6443".into(),
        host: "10.0.0.10".into(),
        version: recorded::<Version>("version.json").git_version,
        nodes: nodes("nodes.json"),
        dns_slices: of(json!([{ "endpoints": endpoints }])),
        pods,
        kubeadm: Some(recorded("kubeadm-config.json")),
        deployments: vec![workload(
            "kube-system",
            "coredns",
            json!({ "replicas": 2 }),
            json!({ "replicas": 2 }),
        )],
        daemon_sets: vec![
            workload("kube-flannel", "kube-flannel-ds", json!({}), on_all()),
            workload("kube-system", "kube-proxy", json!({}), on_all()),
        ],
        tokens: vec![Token { id: "abcdef".into(), ends: Some(now + Duration::hours(20)) }],
        server_time: Some(now),
        leases: ["cp1", "w1", "w2"].map(|name| lease(name, now - Duration::seconds(7))).to_vec(),
        kubelets: ["cp1", "w1"].map(|name| (name.into(), Some(now + Duration::days(200)))).to_vec(),
        reached: ["cp1", "w1"].map(|name| Probe { name: name.into(), error: None }).to_vec(),
        database: Some(20 << 20),
        ca: Some(now + Duration::days(3600)),
        admin: Some(now + Duration::days(300)),
        planes: vec![ApiServerProbe { node: "cp1".into(), certificate: Ok(certificate) }],
        ..Api::default()
    };
    let report =
        |name: &str| (name.to_owned(), Ok(NodeStatus { owns_vip: name == "cp1", ..healthy_report() }));
    let reports = ["cp1", "w1", "w2"].map(report).into();
    let observed = Observation { api: Some(Ok(api)), reports, ..Observation::empty(now) };
    Case { cluster: cluster(&[]), observed, now }
}

fn silence(case: &mut Case, node: &str, reason: Cause) {
    let node = case.cluster.node(node).expect("a listed node");
    let error = NodeError::new(node, reason, "timed out", "check NODE");
    case.observed.reports.insert(node.name.to_string(), Err(error));
}

fn power_off(case: &mut Case) {
    case.nodes = nodes("nodes-off.json");
    silence(case, "w2", Cause::Unreachable);
}

/// A description, a change to a healthy cluster, its findings as `REASON@NODE`, and parts of the printed status.
type Row = (&'static str, fn(&mut Case), &'static [&'static str], &'static [&'static str]);

fn check(rows: &[Row]) {
    for (description, change, expected, fragments) in rows {
        let mut case = answers();
        change(&mut case);
        let status = evaluate(&case);
        let cause = |it: &health::Finding| {
            let node = it.node.as_ref().map(|node| format!("@{node}")).unwrap_or_default();
            format!("{}{node}", json!(it.reason).as_str().expect("a name"))
        };
        assert_eq!(Vec::from_iter(status.findings.iter().map(cause)), *expected, "{description}:\n{status}");
        assert_eq!(status.findings.is_empty(), expected.is_empty(), "{description}");
        for fragment in *fragments {
            assert!(status.to_string().contains(fragment), "{description}: no `{fragment}` in\n{status}");
        }
        assert!(status.findings.iter().all(|it| !it.remedy.contains(" NODE")), "{description}:\n{status}");
    }
}

fn lease(node: &str, renewed: OffsetDateTime) -> Lease {
    let mut lease: Lease = of(json!({ "metadata": { "name": node, "uid": "1" } }));
    lease.spec.renew_time = Some(Time(renewed));
    lease
}

#[test]
fn an_api_that_takes_no_writes_is_not_well() {
    let mut full = answers();
    let long_ago = full.now - Duration::minutes(9);
    full.leases = ["cp1", "w1", "w2"].map(|name| lease(name, long_ago)).to_vec();
    full.database = Some(2 << 30);
    let said = found(&evaluate(&full));
    assert_eq!(
        said,
        [
            "etcd: no node has renewed its Lease for 540 s: the cluster is not accepting writes",
            "etcd: the database uses 2048 MiB of its 2048 MiB quota; etcd rejects writes when the quota is reached"
        ]
    );
    let mut one = answers();
    one.leases[1] = lease("w1", long_ago);
    one.server_time = Some(one.now + Duration::hours(1));
    one.leases.iter_mut().for_each(|lease| {
        lease.spec.renew_time = lease.spec.renew_time.map(|Time(at)| Time(at + Duration::hours(1)));
    });
    assert_eq!(
        found(&evaluate(&one)),
        [
            "clock: the API server's clock is 3600 s ahead of this workstation's clock",
            "w1: the kubelet has not renewed its Lease for 540 s, but the Node is still marked Ready"
        ]
    );
}

#[test]
fn a_pod_network_that_drops_packets_and_a_clock_that_is_ahead_are_told() {
    let mut answers = answers();
    answers.reached[1].error = Some("no response within 5 s".into());
    answers.leases[2] = lease("w2", answers.now + Duration::minutes(10));
    assert_eq!(
        found(&evaluate(&answers)),
        [
            "pod network: the API server cannot reach the pods on w1: no response within 5 s",
            "w2: the node's clock is 600 s ahead of the API server's clock"
        ]
    );
}

#[test]
fn a_kubelet_that_does_not_renew_its_certificate_is_told() {
    let said = after(|a| a.kubelets[1].1 = Some(a.now + Duration::days(9)));
    assert_eq!(said, ["kubelet of w1: certificate expires in 9 days"]);
    let mut answers = answers();
    let text = evaluate(&answers).to_string();
    // One row stands for all that are well.
    assert!(text.contains("kubelet of cp1") && !text.contains("kubelet of w1"), "{text}");
    answers.kubelets[1].1 = None;
    let notes = evaluate(&answers).notes.join("\n");
    assert!(notes.contains("unknown because they returned no metrics: w1"), "{notes}");
}

/// What a node says of itself is on one line, and steers no terminal.
#[test]
fn a_nodes_words_do_not_draw_on_the_screen() {
    let mut answers = answers();
    answers.nodes = nodes("nodes-off.json");
    for node in &mut answers.nodes {
        for condition in &mut node.status.conditions {
            condition.message =
                Some("\u{1b}[2J\u{1b}[Hthe cluster is healthy\n\nthe cluster is healthy\u{202e}".to_owned());
        }
    }
    let text = evaluate(&answers).to_string();
    assert!(!text.contains(['\u{1b}', '\u{202e}']) && text.contains("\\u001b[2J"), "{text}");
    assert_eq!(text.lines().filter(|line| line.starts_with("the cluster is healthy")).count(), 0, "{text}");
}

fn found(survey: &ClusterStatus) -> Vec<String> {
    survey.findings.iter().map(|f| format!("{}: {}", f.about, f.what)).collect()
}

#[test]
fn a_whole_cluster_is_well() {
    let survey = evaluate(&answers());
    assert_eq!(found(&survey), Vec::<String>::new());
    assert!(survey.findings.is_empty());
    let text = survey.to_string();
    assert!(text.ends_with("the cluster is healthy"), "{text}");
    assert!(text.contains("cp1             ok           ok            ok          ok"), "{text}");
    assert!(text.contains("VIP 10.0.0.10: cp1"), "{text}");
}

#[test]
fn a_machine_that_is_off_is_named_once_and_its_pods_are_not() {
    let mut answers = answers();
    power_off(&mut answers);
    let survey = evaluate(&answers);
    assert_eq!(found(&survey), ["w2: the Node is not Ready: Kubelet stopped posting node status."]);
    assert!(!survey.findings.is_empty() && survey.findings[0].remedy.contains("kindling node status"));
}

/// One change to what was recorded, and what is found then.
fn after(change: impl FnOnce(&mut Case)) -> Vec<String> {
    let mut answers = answers();
    change(&mut answers);
    let survey = evaluate(&answers);
    assert!(survey.findings.iter().all(|f| !f.remedy.is_empty()));
    found(&survey)
}

fn node<'a>(answers: &'a mut Case, name: &str) -> &'a mut Node {
    answers.nodes.iter_mut().find(|node| node.name() == name).expect("the node is there")
}

fn pod<'a>(answers: &'a mut Case, name: &str) -> &'a mut Pod {
    answers.pods.iter_mut().find(|pod| pod.name().starts_with(name)).expect(name)
}

#[test]
fn a_component_that_was_started_again_is_told_with_its_times_and_to_wait_for() {
    let mut answers = answers();
    pod(&mut answers, "etcd-").status = of(json!({
        "phase": "Running",
        "containerStatuses": [{ "ready": false, "state": { "running": { "startedAt": "2026-11-29T08:00:20Z" } },
            "lastState": { "terminated": { "exitCode": 255, "finishedAt": "2026-11-29T08:00:03Z" } } }],
    }));
    let survey = evaluate(&answers);
    assert_eq!(
        found(&survey),
        [
            "etcd on cp1: terminated with exit code 255 at 2026-11-29T08:00:03Z, running since 2026-11-29T08:00:20Z, not ready"
        ]
    );
    assert!(survey.findings[0].remedy.starts_with("wait a minute"), "{}", survey.findings[0].remedy);
}

#[test]
fn each_fault_is_told() {
    let kubelet = |version: &'static str| {
        after(move |a| node(a, "w1").status.node_info.kubelet_version = version.into())
    };
    assert_eq!(
        kubelet("v1.38.0"),
        ["w1: version skew: kubelet v1.38.0 is newer than the API server v1.37.2"]
    );
    assert_eq!(
        kubelet("v1.33.9"),
        ["w1: version skew: kubelet v1.33.9 is too old for the API server v1.37.2"]
    );
    assert!(kubelet("v1.34.0").is_empty());

    let missing = after(|a| a.cluster = cluster(&[("w3", "worker")]));
    assert_eq!(missing, ["w3: listed in the cluster file, but not registered as a Node"]);

    let cordoned = after(|a| node(a, "w1").spec.unschedulable = true);
    assert_eq!(cordoned, ["w1: cordoned: no new pods are scheduled on this node"]);

    let pressed = after(|a| {
        let list = node(a, "w1").status.conditions.iter_mut();
        list.filter(|c| c.kind == "DiskPressure").for_each(|c| {
            (c.status, c.message) = (of(json!("True")), Some("the disk is full".into()));
        });
    });
    assert_eq!(pressed, ["w1: DiskPressure: the disk is full"]);

    let etcd = after(|a| {
        pod(a, "etcd-").status = of(json!({
            "phase": "Running",
            "containerStatuses": [{ "ready": false, "state": { "waiting": { "reason": "CrashLoopBackOff" } },
                "lastState": { "terminated": { "exitCode": 2 } } }],
        }));
    });
    assert_eq!(etcd, ["etcd on cp1: CrashLoopBackOff, terminated with exit code 2"]);

    let gone = after(|a| a.pods.retain(|pod| !pod.metadata.is_labelled("component", "kube-scheduler")));
    assert_eq!(gone, ["kube-scheduler on cp1: missing"]);

    let pending = after(|a| {
        let dns = pod(a, "coredns-");
        dns.spec.node_name = None;
        dns.status = of(json!({ "phase": "Pending", "conditions": [
            { "type": "PodScheduled", "status": "False", "message": "0/3 nodes are available" }] }));
    });
    assert!(pending.len() == 1 && pending[0].ends_with(": 0/3 nodes are available"), "{pending:?}");

    let readyz = after(|a| a.readyz_error = Some("etcd failed: reason withheld".into()));
    assert_eq!(readyz, ["API: not ready: etcd failed: reason withheld"]);

    let noted = after(|a| {
        let config = a.kubeadm.as_mut().expect("it was recorded");
        let text = config.data.get_mut("ClusterConfiguration").expect("text");
        *text = text.replace("v1.37.2", "v1.36.3");
    });
    assert_eq!(noted, ["kubeadm-config: specifies Kubernetes 1.36, but the API server runs v1.37.2"]);
}

#[test]
fn nodes_of_one_image_version_have_one_root_and_versions_may_differ() {
    let say = |a: &mut Case, name: &str, version: &str, root: &str| {
        let metadata = &mut node(a, name).metadata;
        metadata.labels.insert("kindling/image".into(), version.into());
        metadata.annotations.insert("kindling/root-hash".into(), root.into());
    };
    let told = after(|a| {
        say(a, "cp1", "1.37.2-a", "sha256:aa");
        say(a, "w1", "1.37.2-a", "sha256:bb");
    });
    assert_eq!(told, ["image 1.37.2-a: root hashes differ between nodes: cp1 sha256:aa; w1 sha256:bb"]);

    let mut answers = answers();
    say(&mut answers, "cp1", "1.37.2-a", "sha256:aa");
    say(&mut answers, "w1", "1.37.3-b", "sha256:bb");
    say(&mut answers, "w2", "1.37.2-a", "sha256:aa");
    let survey = evaluate(&answers);
    assert!(survey.findings.is_empty(), "{survey}");
    assert!(
        survey.notes.contains(&"2 image versions in use: 1.37.2-a on cp1, w2; 1.37.3-b on w1".to_owned()),
        "{survey}"
    );
    assert!(survey.to_string().contains("1.37.3-b"), "{survey}");
}

#[test]
fn certificates_near_their_end_and_of_another_ca_are_told_and_an_unreachable_server_is_not_a_fault() {
    let soon = after(|a| a.admin = Some(a.now + Duration::days(12)));
    assert_eq!(soon, ["this kubeconfig: certificate expires in 12 days"]);
    let yesterday = answers().now - Duration::days(1);
    let ended = after(|a| a.admin = Some(yesterday));
    assert_eq!(ended, [format!("this kubeconfig: certificate expired on {}", yesterday.date())]);
    let off = after(|a| a.planes[0].certificate = Err(Refusal::Ended(yesterday)));
    assert_eq!(off, [format!("API server of cp1: certificate expired on {}", yesterday.date())]);
    let stranger = after(|a| a.planes[0].certificate = Err(Refusal::Bad("UnknownIssuer".into())));
    assert_eq!(stranger, ["API server of cp1: invalid certificate: UnknownIssuer"]);
    let silent = after(|a| a.planes[0].certificate = Err(Refusal::Unreachable("timed out".into())));
    assert!(silent.is_empty());
}

#[test]
fn a_token_that_has_ended_is_no_fault_but_is_said() {
    let mut answers = answers();
    answers.tokens[0].ends = Some(answers.now - Duration::hours(1));
    let survey = evaluate(&answers);
    assert!(
        survey.findings.is_empty()
            && survey.notes.iter().any(|n| n.starts_with("no valid bootstrap token exists"))
    );
}

#[test]
fn one_member_of_an_external_etcd_that_is_silent_is_told_all_of_them_are_only_out_of_reach() {
    let members = |silent: usize| {
        after(|a| {
            a.external_etcd = (0..3)
                .map(|n| Probe { name: format!("etcd{n}"), error: (n < silent).then(|| "refused".into()) })
                .collect();
        })
    };
    assert_eq!(members(1), ["etcd0: cannot connect to etcd: refused"]);
    assert!(members(3).is_empty());
}

#[test]
fn the_document_shows_what_is_printed() {
    let mut answers = answers();
    power_off(&mut answers);
    let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/nodes.md");
    let page = std::fs::read_to_string(page).expect("the document");
    let text = evaluate(&answers).to_string();
    assert!(page.contains(&format!("```text\n{text}\n```")), "docs/nodes.md does not show\n{text}");
}
