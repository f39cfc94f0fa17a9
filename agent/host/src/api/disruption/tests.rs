//! Table tests of the rule, on a cluster with the tainted control plane node cp1 and some workers.

use serde_json::{Value, json};

use std::fmt;

use super::snapshot::{DAEMON_SET, DEPLOYMENT, STATEFUL_SET};
use super::*;
use crate::api::objects::{Pod, Taint};
use crate::api::read::Reader;
use crate::kube::KubeError;

const OLD: &str = "2027-01-01T00:00:00Z";
const BEGAN: &str = "2027-01-02T00:00:00Z";
const CHANGE: &str = "change";

/// The objects of a cluster, each with its resource's name in a path.
#[derive(Clone, Default)]
struct Cluster(Vec<(String, Value)>);

impl Reader for Cluster {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        let resource = path.split('?').next().and_then(|it| it.rsplit('/').next());
        let items = self.0.iter().filter(|(it, _)| Some(it.as_str()) == resource).map(|(_, it)| it);
        Ok(json!({ "items": Vec::from_iter(items) }).to_string())
    }
}

fn merge(into: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut into[key], value)),
        None => *into = patch.clone(),
    }
}

fn metadata(name: &str) -> Value {
    json!({ "namespace": "a", "name": name, "uid": name, "creationTimestamp": OLD })
}

fn condition(kind: &str, is_true: bool) -> Value {
    json!([{ "type": kind, "status": if is_true { "True" } else { "False" } }])
}

/// Returns a cluster with the workers w1 to wN, which have two CPUs each.
fn workers(count: usize) -> Cluster {
    let names = (1..=count).map(|n| format!("w{n}")).chain(["cp1".into()]);
    let cluster = names.fold(Cluster::default(), |cluster, name| {
        let status = json!({ "conditions": condition("Ready", true), "allocatable": { "cpu": "2", "pods": "110" } });
        cluster.add("nodes", json!({ "metadata": { "name": name, "uid": name, "labels": { "host": name } }, "status": status }))
    });
    cluster
        .patch("cp1", json!({ "spec": { "taints": [{ "key": "control-plane", "effect": "NoSchedule" }] } }))
}

impl Cluster {
    fn add(mut self, resource: &str, object: Value) -> Self {
        self.0.push((resource.into(), object));
        self
    }

    /// Patches the objects with this name. `NAME-*` selects a workload's pods.
    fn patch(mut self, name: &str, patch: Value) -> Self {
        let is_named = |it: &str| name.strip_suffix('*').map_or(it == name, |prefix| it.starts_with(prefix));
        let named = self.0.iter_mut().filter(|(_, it)| it["metadata"]["name"].as_str().is_some_and(is_named));
        assert!(named.map(|(_, it)| merge(it, &patch)).count() > 0, "{name}");
        self
    }

    /// Adds a workload with a word for each replica: its node, which ends in `!` if the pod is not ready and in `~` if it
    /// is terminating, or `?` if the pod is unschedulable, or `-` if it is missing.
    fn with(mut self, kind: &str, name: &str, replicas: &str) -> Self {
        for (n, word) in replicas.split(' ').enumerate().filter(|(_, it)| *it != "-") {
            let owner =
                if kind == DEPLOYMENT { ("ReplicaSet", format!("{name}-x")) } else { (kind, name.into()) };
            let mut pod = json!({ "metadata": metadata(&format!("{name}-{n}")) });
            pod["metadata"]["labels"] = json!({ "app": name, "pod-template-hash": "x" });
            pod["metadata"]["ownerReferences"] =
                json!([{ "kind": owner.0, "name": owner.1, "controller": kind != "Pod" }]);
            if word == "?" {
                pod["status"] = json!({ "phase": "Pending", "conditions": condition("PodScheduled", false) });
            } else {
                pod["spec"]["nodeName"] = word.trim_end_matches(['!', '~']).into();
                pod["status"] =
                    json!({ "phase": "Running", "conditions": condition("Ready", !word.ends_with('!')) });
                pod["metadata"]["deletionTimestamp"] = json!(word.ends_with('~').then_some(BEGAN));
            }
            self = self.add("pods", pod);
        }
        let spec =
            json!({ "replicas": replicas.split(' ').count(), "strategy": { "type": "RollingUpdate" } });
        self.add(&format!("{}s", kind.to_lowercase()), json!({ "metadata": metadata(name), "spec": spec }))
    }

    fn web(self, replicas: &str) -> Self {
        self.with(DEPLOYMENT, "web", replicas)
    }

    fn db(self, replicas: &str) -> Self {
        self.with(STATEFUL_SET, "db", replicas)
    }

    fn spec(self, pods: &str, spec: Value) -> Self {
        self.patch(pods, json!({ "spec": spec }))
    }

    fn cpu(self, pods: &str, amount: &str) -> Self {
        self.spec(pods, json!({ "containers": [{ "resources": { "requests": { "cpu": amount } } }] }))
    }

    fn spread(self, app: &str) -> Self {
        let term = json!({ "topologyKey": "host", "labelSelector": { "matchLabels": { "app": app } } });
        let rules = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term] });
        self.spec(&format!("{app}-*"), json!({ "affinity": { "podAntiAffinity": rules } }))
    }

    fn host_port(self, pods: &str) -> Self {
        self.spec(pods, json!({ "containers": [{ "ports": [{ "hostPort": 80 }] }] }))
    }

    fn local_volume(self, pod: &str, node: &str) -> Self {
        let term = json!({ "matchExpressions": [{ "key": "host", "operator": "In", "values": [node] }] });
        let spec = json!({ "claimRef": { "namespace": "a", "name": pod }, "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } });
        self.add("persistentvolumes", json!({ "spec": spec, "status": { "phase": "Bound" } }))
            .spec(pod, json!({ "volumes": [{ "persistentVolumeClaim": { "claimName": pod } }] }))
    }

    fn cordoned(self, node: &str) -> Self {
        self.spec(node, json!({ "unschedulable": true }))
    }

    /// Adds a budget named `keep` for a workload whose `pods` are all healthy.
    fn budget(self, app: &str, min_available: usize, pods: usize) -> Self {
        let status = json!({ "expectedPods": pods, "currentHealthy": pods, "desiredHealthy": min_available, "disruptionsAllowed": pods - min_available });
        let spec = json!({ "selector": { "matchLabels": { "app": app } } });
        self.add(
            "poddisruptionbudgets",
            json!({ "metadata": metadata("keep"), "spec": spec, "status": status }),
        )
    }

    fn quota(self, resource: &str, used: &str, hard: &str) -> Self {
        let status = json!({ "used": { resource: used }, "hard": { resource: hard } });
        self.add("resourcequotas", json!({ "metadata": metadata("quota"), "status": status }))
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::read(self).expect("the objects are valid")
    }

    /// Returns the decisions of a drain of w1.
    fn drain(self, is_removal: bool, caution: Caution) -> String {
        let snapshot = self.cordoned("w1").snapshot();
        let placement = Placement::new(&snapshot);
        let pods = Vec::from_iter(placement.pods_on("w1").iter().copied().filter(|it| !it.is_terminating()));
        let verdicts =
            placement.decide(Occasion::Drain { is_removal, caution, began: BEGAN.parse().ok() }, &pods);
        let words = verdicts.iter().map(|(pod, verdict)| match verdict {
            Verdict::Wait(hold) => format!("{} {}", variant(hold), pod.name()),
            other => format!("{} {}", variant(other), pod.name()),
        });
        Vec::from_iter(words).join(", ")
    }

    /// Returns each effect of the drains as `REASON OBJECT-NAMES`, with `!` for a refusal.
    fn predict(&self, nodes: &[&str], absence: Absence, caution: Caution) -> String {
        let departure = |node: &&str| Departure::new(node, absence, caution);
        summary(&self.snapshot().predict_drains(&[nodes.iter().map(departure).collect()]))
    }
}

fn variant(value: &impl fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

fn summary(prediction: &Prediction) -> String {
    let words = prediction.effects.iter().map(|it| {
        let names = Vec::from_iter(it.objects.iter().filter_map(|it| it.rsplit('/').next()));
        format!("{}{} {}", variant(&it.reason), if it.refused { "!" } else { "" }, names.join(" "))
    });
    Vec::from_iter(words).join(", ")
}

/// Returns the restart of each workload. All scheduled pods are stale, except those of a rolling update.
fn restarts(snapshot: &Snapshot) -> Vec<Restart<'_>> {
    let is_stale =
        |pod: &&Pod| pod.node().is_some() && !pod.metadata.annotations.contains_key(ROLL_ANNOTATION);
    let restarts = snapshot.workloads.iter().map(|(workload, replicas)| Restart {
        workload,
        replicas,
        stale: replicas.pods.iter().filter(is_stale).collect(),
        change: Some(CHANGE.into()),
    });
    restarts.collect()
}

fn check(cases: impl IntoIterator<Item = (Cluster, &'static str)>, run: impl Fn(Cluster) -> String) {
    let results = cases.into_iter().map(|(cluster, expected)| (run(cluster), expected)).enumerate();
    let wrong = Vec::from_iter(results.filter(|(_, (found, expected))| found != expected));
    assert!(wrong.is_empty(), "(row, (found, expected)): {wrong:#?}");
}

#[test]
fn drain_evicts_only_what_is_recreated_and_spares_degraded_workloads() {
    let young = json!({ "metadata": { "creationTimestamp": BEGAN } });
    let parallel = json!({ "podManagementPolicy": "Parallel" });
    let cases = [
        (workers(2).with("Pod", "bare", "w1"), "Stay bare-0"),
        (workers(2).with("Pod", "bare", "w1").budget("bare", 1, 1), "Budget bare-0"),
        (workers(2).with("Pod", "bare", "w1 w1").budget("bare", 1, 2), "Stay bare-0, Budget bare-1"),
        (workers(2).with("Job", "job", "w1 w1"), "Evict job-1, Evict job-0"),
        (workers(2).web("w1"), "Evict web-0"),
        (workers(2).web("w1 w1 w1"), "Evict web-2, Evict web-1, Replacement web-0"),
        (workers(2).web("w1 w2!").patch("web-1", young), "Replacement web-0"),
        (workers(2).web("w1 w2!"), "Degraded web-0"),
        (workers(2).web("w1 w2! w2"), "Evict web-0"),
        (workers(2).web("w1! w2!"), "Evict web-0"),
        // The API server enforces the budget.
        (workers(2).web("w1 w2!").budget("web", 0, 2), "Evict web-0"),
        // Nothing can move, so nothing is worth waiting for.
        (workers(1).web("w1 w1"), "Evict web-1, Evict web-0"),
        (workers(1).db("w1 w1 w1"), "Evict db-2, Evict db-1, Evict db-0"),
        (workers(2).web("w1 ?"), "Evict web-0"),
        (workers(2).db("w1 w2 ?").spread("db"), "Evict db-0"),
        (workers(2).db("w1 w1 w2"), "Evict db-1, Replacement db-0"),
        (workers(2).db("w1 w1~ w2"), "Degraded db-0"),
        (workers(2).db("w1 - w2"), "Degraded db-0"),
        (workers(3).db("w2! w1 w3"), "Degraded db-1"),
        (workers(2).db("w1! w1 w2"), "Evict db-0, Degraded db-1"),
        // db-0 starts when w2 returns.
        (workers(2).db("? w1").local_volume("db-0", "w2").cordoned("w2"), "Degraded db-1"),
        (workers(2).db("? w1").spread("db").cordoned("w2"), "Degraded db-1"),
        (workers(1).db("w1! w1 w1"), "Evict db-0, Stay db-2, Stay db-1"),
        (workers(1).db("w1! w1 w1").spec("db", parallel), "Evict db-0, Evict db-2, Evict db-1"),
        (workers(2).db("w2! w1 w2").budget("db", 3, 3), "Budget db-1"),
    ];
    check(cases, |it| it.drain(false, Caution::Replacements));
}

#[test]
fn stalled_forced_and_final_drains() {
    let starting =
        workers(2).web("w1 w2!").patch("web-1", json!({ "metadata": { "creationTimestamp": BEGAN } }));
    let (bare, failed) = (workers(2).with("Pod", "bare", "w1").budget("bare", 1, 1), workers(2).db("w2! w1"));
    let stalled = [
        (starting, "Evict web-0"),
        (workers(2).web("w1 w2!"), "Degraded web-0"),
        (workers(2).db("w1 w1"), "Evict db-1, Replacement db-0"),
    ];
    check(stalled, |it| it.drain(false, Caution::DegradedWorkloads));
    check([(bare.clone(), "Budget bare-0"), (workers(2).db("w1 w2!"), "Evict db-0")], |it| {
        it.drain(false, Caution::Budgets)
    });
    check([(bare.clone(), "Stay bare-0"), (failed, "Stay db-1")], |it| it.drain(false, Caution::Nothing));
    let removed = [(bare, "Evict bare-0"), (workers(1).db("w1! w1"), "Evict db-0, Predecessor db-1")];
    check(removed, |it| it.drain(true, Caution::DegradedWorkloads));
}

#[test]
fn prediction_finds_the_pods_without_room() {
    const DOWN: &str = "WorkloadDown web";
    const MOVES: &str = "WorkloadInterrupted web";
    let one = || workers(2).web("w1");
    let full = || one().cpu("web-*", "600m").with("Job", "job", "w2").cpu("job-*", "1500m");
    let on_host = |operator: &str| {
        let term = json!({ "matchExpressions": [{ "key": "host", "operator": operator, "values": ["w1"] }] });
        json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } } } })
    };
    let init = json!({ "initContainers": [{ "resources": { "requests": { "cpu": "3" } } }] });
    let cases = [
        (workers(2).web("w1 w1").with(DAEMON_SET, "logs", "w1 w2"), ""),
        (one(), MOVES),
        (workers(1).web("w1 w1"), DOWN),
        (
            workers(1)
                .web("w1")
                .spec("web-*", json!({ "tolerations": [{ "key": "control-plane", "operator": "Exists" }] })),
            MOVES,
        ),
        (one().cordoned("w2"), DOWN),
        (one().patch("w2", json!({ "status": { "conditions": condition("Ready", false) } })), DOWN),
        (one().spec("web-*", json!({ "nodeSelector": { "host": "w1" } })), DOWN),
        (one().spec("web-*", on_host("In")), DOWN),
        (one().spec("web-*", on_host("NotIn")), MOVES),
        (one().spec("web", json!({ "template": { "spec": { "nodeName": "w1" } } })), DOWN),
        (one().local_volume("web-0", "w1"), DOWN),
        (one().spec("web-*", init), DOWN),
        (full(), DOWN),
        (full().spec("web-*", json!({ "priority": 1 })), MOVES),
        (workers(2).web("w1 w1").cpu("web-*", "1500m"), "FewerReplicas web"),
        (workers(2).web("w1 w2").spread("web"), "FewerReplicas web"),
        (workers(2).web("w1 w2").host_port("web-*"), "FewerReplicas web"),
        (workers(3).web("w1 w2").spread("web"), ""),
        (
            workers(2).web("w1 w2").spec("web-*", json!({ "volumes": [{ "emptyDir": {} }] })),
            "EmptyDirData web-0",
        ),
        (
            workers(2).with("Pod", "bare", "w1").spec("bare-*", json!({ "volumes": [{ "emptyDir": {} }] })),
            "PodWithoutController bare-0",
        ),
        (workers(3).db("w2! w1 w3"), "DegradedWorkload db"),
    ];
    check(cases, |it| it.predict(&["w1"], Absence::Brief, Caution::DegradedWorkloads));
}

#[test]
fn prediction_refuses_only_a_budget_that_can_never_allow_the_drain() {
    let single = || workers(1).web("w1 w1").budget("web", 1, 2);
    let owned = json!({ "metadata": { "ownerReferences": [{ "kind": "CephCluster" }] } });
    let cases = [
        (single(), "BlockingDisruptionBudget! keep, WorkloadDown web"),
        (workers(1).web("w1").budget("web", 1, 1), "BlockingDisruptionBudget! keep, WorkloadDown web"),
        (single().patch("keep", owned), "BlockingDisruptionBudget keep, WorkloadDown web"),
        (workers(1).web("w1 w1").budget("web", 0, 2), "WorkloadDown web"),
        (workers(2).web("w1 w1").budget("web", 1, 2), ""),
        (workers(2).web("w1 w2").spread("web").budget("web", 1, 2), "FewerReplicas web"),
        (workers(2).web("w1 w2").budget("web", 2, 2), "BlockingDisruptionBudget keep"),
        (workers(2).web("w2 w2").budget("web", 2, 2), ""),
        (workers(2).web("w1 w2").budget("web", 1, 2).budget("web", 1, 2), "BlockingDisruptionBudget keep"),
        (
            workers(2).db("w1").local_volume("db-0", "w1").budget("db", 1, 1),
            "BlockingDisruptionBudget keep, WorkloadDown db",
        ),
    ];
    check(cases, |it| it.predict(&["w1"], Absence::Brief, Caution::DegradedWorkloads));
    assert_eq!(single().predict(&["w1"], Absence::Brief, Caution::Nothing), "WorkloadDown web");
}

#[test]
fn prediction_of_a_removal_names_what_is_deleted() {
    let remove = |it: Cluster| it.predict(&["w1", "w2"], Absence::Removal, Caution::DegradedWorkloads);
    let cases = [
        (workers(3).with("Pod", "bare", "w1 w2 w3"), "PodDeleted bare-0, PodDeleted bare-1"),
        (workers(2).web("w1 w2").budget("web", 1, 2), "BlockingDisruptionBudget! keep, WorkloadDown web"),
        (workers(2).db("w1! w1"), "DegradedWorkload! db, WorkloadDown db"),
    ];
    check(cases, remove);

    let new_taints = vec![Taint { key: "gpu".into(), value: None, effect: "NoExecute".into() }];
    let tainted =
        Departure { new_taints, ..Departure::new("w1", Absence::Brief, Caution::DegradedWorkloads) };
    let prediction = workers(1).with("Pod", "bare", "w1").snapshot().predict_drains(&[vec![tainted]]);
    assert_eq!(
        prediction.effects[0].message,
        "pod a/bare-0 has no controller: it is deleted from w1, and nothing recreates it"
    );
}

#[test]
fn prediction_names_the_pods_that_an_older_agent_deletes() {
    for (annotated, follows_upgrade, expected) in [
        (Some("2"), false, "PodWithoutController bare-0"),
        (Some("3"), false, "PodDeleted bare-0"),
        (None, false, "PodDeleted bare-0"),
        (None, true, "PodWithoutController bare-0"),
    ] {
        let labels = json!({ "node-role.kubernetes.io/control-plane": "", model::image::VERSION_LABEL: "2" });
        let annotations =
            annotated.map_or(json!({}), |it| json!({ model::image::KEEPS_PODS_ANNOTATION: it }));
        let cluster =
            workers(1).patch("cp1", json!({ "metadata": { "labels": labels, "annotations": annotations } }));
        let departure =
            Departure { follows_upgrade, ..Departure::new("w1", Absence::Brief, Caution::Budgets) };
        let prediction = cluster.with("Pod", "bare", "w1").snapshot().predict_drains(&[vec![departure]]);
        assert_eq!(summary(&prediction), expected, "{annotated:?} {follows_upgrade}");
    }
}

#[test]
fn cordoned_node_is_needed_if_pods_can_run_nowhere_else() {
    let cases = [
        (workers(1), "true"),
        (workers(2), "false"),
        (workers(2).cordoned("w2"), "true"),
        (workers(2).web("?"), "true"),
        (workers(2).web("?").cpu("web-*", "3"), "false"),
        (workers(2).db("?").local_volume("db-0", "w2"), "false"),
        (workers(1).spec("w1", json!({ "taints": [{ "key": "gpu", "effect": "NoSchedule" }] })), "false"),
    ];
    check(cases, |cluster| {
        let snapshot = cluster.cordoned("w1").snapshot();
        Placement::new(&snapshot).is_needed(&snapshot.nodes[0]).to_string()
    });
}

#[test]
fn restart_takes_its_allowance_from_the_live_workload() {
    let updated = json!({ "metadata": { "annotations": { ROLL_ANNOTATION: CHANGE } } });
    let rolling = |replicas: &str, desired: usize| {
        let pod = format!("web-{}", replicas.split(' ').count() - 1);
        workers(1)
            .web(replicas)
            .spec("web", json!({ "replicas": desired, "template": updated }))
            .patch(&pod, updated.clone())
    };
    let failure = |message: &str| json!({ "status": { "conditions": [{ "type": "ReplicaFailure", "status": "True", "message": message }] } });
    let without_new_pod = || workers(1).web("w1").spec("web", json!({ "template": updated }));
    let warming_up = json!({ "spec": { "minReadySeconds": 60 }, "status": { "availableReplicas": 2 } });
    let cases = [
        (workers(1).db("w1 w1 w1"), "Evict db-2"),
        (workers(1).db("w1! w1 w1"), "Evict db-0"),
        (workers(1).db("w1 w1 w1!"), "Evict db-2"),
        (workers(1).db("w1! w1! w1"), "Evict db-0"),
        (workers(1).db("w1! w1 w1").patch("db-0", updated.clone()), "Degraded"),
        (workers(1).db("w1 w1 -"), "Degraded"),
        (workers(1).db("w1 w1 ?"), "Degraded"),
        (workers(1).db("w1 w1 w1~"), "Degraded"),
        (workers(1).db("w1 w1 w1").patch("db", warming_up), "Degraded"),
        (workers(1).db("w1").cordoned("w1"), "NoRoom"),
        (workers(1).db("w1").quota("pods", "3", "2"), "NoRoom"),
        (workers(1).db("w1").spec("db", json!({ "updateStrategy": { "type": "OnDelete" } })), "Manual"),
        (workers(1).with("Job", "job", "w1"), "Manual"),
        (workers(1).with(DAEMON_SET, "logs", "w1 cp1").cordoned("w1"), "Evict logs-1"),
        (workers(1).with(DAEMON_SET, "logs", &["w1"; 11].join(" ")), "Evict logs-10 logs-9"),
        (workers(1).web("w1"), "Roll"),
        (workers(1).web("w1").quota("count/pods", "1", "2"), "Roll"),
        (workers(1).web("w1! w1"), "Evict web-0"),
        (workers(1).web("w1 w1").budget("web", 1, 2), "Evict web-1"),
        (workers(1).web("w1").spec("web", json!({ "paused": true })), "Evict web-0"),
        // A second pod cannot start.
        (workers(1).web("w1").host_port("web-*"), "Evict web-0"),
        (workers(1).web("w1").spec("web-*", json!({ "hostNetwork": true })), "Evict web-0"),
        (workers(1).web("w1").local_volume("web-0", "w1"), "Evict web-0"),
        (workers(1).web("w1").cpu("web-*", "1500m"), "Evict web-0"),
        (workers(1).web("w1").spread("web"), "Evict web-0"),
        (workers(1).web("w1 ?").spread("web"), "Evict web-0"),
        (workers(1).web("w1").quota("pods", "1", "1"), "Evict web-0"),
        (workers(1).web("w1").cpu("web-*", "1").quota("requests.cpu", "1", "1500m"), "Evict web-0"),
        (rolling("w1 ?", 1), "Unroll"),
        (
            without_new_pod().patch("web", failure("pods \"web\" is forbidden: exceeded quota: quota")),
            "Unroll",
        ),
        (
            workers(1)
                .web("w1")
                .patch("web", json!({ "metadata": { "annotations": { EVICT_ANNOTATION: CHANGE } } })),
            "Evict web-0",
        ),
        (rolling("w1 w1 ?", 2).patch("web-1", updated.clone()), "Evict web-0"),
        // The new pod would fail after an eviction too.
        (rolling("w1 w1!", 1), "Replacement"),
        (without_new_pod().patch("web", failure("violates PodSecurity")), "Replacement"),
    ];
    check(cases, |cluster| {
        let snapshot = cluster.snapshot();
        match Placement::new(&snapshot).next_step(&restarts(&snapshot)[0]) {
            Step::Evict(pods) => {
                format!("Evict {}", Vec::from_iter(pods.iter().map(|it| it.name())).join(" "))
            }
            Step::Wait(hold) => variant(&hold),
            other => variant(&other),
        }
    });
}

#[test]
fn prediction_of_restarts_names_what_waits_and_what_is_down() {
    let cases = [
        (workers(1).web("w1").db("w1 w1"), ""),
        (workers(1).web("w1").db("w1! w1 w1"), "DegradedWorkload db"),
        (workers(1).web("w1").db("-"), "DegradedWorkload db"),
        (workers(1).web("w1").host_port("web-*"), "WorkloadInterrupted web"),
        (workers(1).web("w1").budget("web", 1, 1), "BlockingDisruptionBudget web"),
        (workers(1).web("w1").cordoned("w1"), "NoRoom web"),
    ];
    check(cases, |cluster| {
        let snapshot = cluster.snapshot();
        summary(&Placement::new(&snapshot).predict_restarts(&restarts(&snapshot)))
    });
}

#[test]
fn daemon_set_pod_on_a_skipped_node_holds_nothing() {
    for counted in [2, 3] {
        let cluster =
            workers(2).with(DAEMON_SET, "logs", "cp1 w1 w2!").spec("logs", json!({ "replicas": counted }));
        let mut snapshot = cluster.snapshot();
        snapshot.leave_out(&["w2".into()]);
        let (placement, restart) = (Placement::new(&snapshot), &restarts(&snapshot)[0]);
        assert_eq!((restart.replicas.desired, placement.namespace_hold(restart)), (2, None));
    }
}
