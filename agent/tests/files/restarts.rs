//! Which pods a rotation restarts, and in which order, against a simulated API with controllers and disruption budgets.

use std::cell::RefCell;

use serde_json::{Value, json};

use crate::support::{NOW, REAL};
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::{KubeError, Method, Request};
use model::pki::KeyType;
use workstation::rotation::dependents::Dependents;
use workstation::rotation::restart::Restarts;
use workstation::rotation::start::{self, Key};
use workstation::rotation::workloads::{self, Stale};

const BEFORE: &str = "2027-01-01T00:00:00Z";
const CHANGED: &str = "2027-01-02T00:00:00Z";
const AFTER: &str = "2027-01-03T00:00:00Z";
/// A restarted pod is missing for one round, and is not ready for the others.
const START_ROUNDS: usize = 3;

struct Pod {
    kind: &'static str,
    name: String,
    owner: &'static str,
    spec: Value,
    is_new: bool,
    rounds_to_start: usize,
}

#[derive(Default)]
struct Api {
    pods: RefCell<Vec<Pod>>,
    /// The kind, the name and the `spec` of each controller.
    controllers: Vec<(&'static str, &'static str, Value)>,
    /// The controllers whose pods each budget selects, and its `maxUnavailable`.
    budgets: Vec<(&'static [&'static str], usize)>,
    requests: RefCell<Vec<String>>,
    /// The controller whose new pods never become ready, or the name of one such pod.
    broken: &'static str,
}

fn with_token(mut spec: Value) -> Value {
    let token = json!({ "projected": { "sources": [{ "configMap": { "name": "kube-root-ca.crt" } }] } });
    spec["volumes"] = spec["volumes"].as_array().into_iter().flatten().cloned().chain([token]).collect();
    spec["nodeName"] = "w1".into();
    spec
}

impl Api {
    fn with(mut self, kind: &'static str, name: &'static str, replicas: usize, mut spec: Value) -> Self {
        let pod_spec = with_token(spec.get("pod").cloned().unwrap_or(json!({})));
        let pod = |n| Pod {
            kind,
            name: format!("{name}-{n}"),
            owner: name,
            spec: pod_spec.clone(),
            is_new: false,
            rounds_to_start: 0,
        };
        self.pods.get_mut().extend((0..replicas).map(pod));
        spec["replicas"] = replicas.into();
        self.controllers.push((kind, name, spec));
        self
    }

    fn is_broken(&self, pod: &Pod) -> bool {
        (pod.is_new && pod.owner == self.broken) || pod.name == self.broken
    }

    fn down(&self, owners: &[&str]) -> usize {
        self.pods.borrow().iter().filter(|it| it.rounds_to_start > 0 && owners.contains(&it.owner)).count()
    }

    /// Restarts until nothing is pending, or for 60 rounds. `check` runs after each round. Returns the pending workloads.
    fn run(&self, restarts: &mut Restarts, check: impl Fn()) -> Vec<String> {
        let find = || workloads::find(self, &Stale::ClusterCa(REAL.server_trust()), &[]).unwrap();
        for _ in 0..60 {
            restarts.advance(self, &find());
            check();
            for pod in self.pods.borrow_mut().iter_mut() {
                pod.rounds_to_start =
                    pod.rounds_to_start.saturating_sub(1).max(usize::from(self.is_broken(pod)));
            }
        }
        restarts.pending(&find()).into_iter().map(|it| it.name.clone()).collect()
    }
}

impl Reader for Api {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        let metadata = |name: &str| json!({ "namespace": "a", "name": name, "uid": name, "managedFields": [{ "time": CHANGED }] });
        let pod = |it: &Pod| {
            let owner = if it.kind == "Deployment" {
                ("ReplicaSet", format!("{}-1", it.owner))
            } else {
                (it.kind, it.owner.into())
            };
            let mut metadata = metadata(&it.name);
            metadata["uid"] = format!("{} {}", it.name, it.is_new).into();
            metadata["labels"] = json!({ "app": it.owner, "pod-template-hash": "1" });
            metadata["ownerReferences"] = json!([{ "kind": owner.0, "name": owner.1, "controller": true }]);
            metadata["creationTimestamp"] = if it.is_new { AFTER } else { BEFORE }.into();
            let ready =
                json!({ "type": "Ready", "status": if it.rounds_to_start == 0 { "True" } else { "False" } });
            json!({ "metadata": metadata, "spec": it.spec, "status": { "phase": "Running", "conditions": [ready] } })
        };
        let budget = |(owners, limit): &(&[&str], usize)| {
            let selector =
                json!({ "matchExpressions": [{ "key": "app", "operator": "In", "values": owners }] });
            let status = json!({ "disruptionsAllowed": limit.saturating_sub(self.down(owners)) });
            json!({ "metadata": metadata(&owners.join("-")), "spec": { "selector": selector }, "status": status })
        };
        let items: Vec<Value> = match path.split('?').next().unwrap().rsplit('/').next().unwrap() {
            "configmaps" => {
                vec![json!({ "metadata": metadata("ca"), "data": { "ca.crt": REAL.server_trust() } })]
            }
            "secrets" if path.contains("bootstrap") => Vec::new(),
            "secrets" => vec![json!({ "metadata": metadata("robot"), "data": { "token": "b2xk" } })],
            "pods" => self
                .pods
                .borrow()
                .iter()
                .filter(|it| it.rounds_to_start < START_ROUNDS - 1)
                .map(pod)
                .collect(),
            "nodes" => {
                let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }], "allocatable": { "pods": "110" } });
                vec![json!({ "metadata": metadata("w1"), "status": status })]
            }
            "poddisruptionbudgets" => self.budgets.iter().map(budget).collect(),
            plural => {
                let listed = self
                    .controllers
                    .iter()
                    .filter(|(kind, ..)| plural == format!("{}s", kind.to_lowercase()));
                listed.map(|(_, name, spec)| json!({ "metadata": metadata(name), "spec": spec })).collect()
            }
        };
        Ok(json!({ "items": items }).to_string())
    }
}

impl Writer for Api {
    fn request(&self, request: &Request<'_>) -> Result<String, KubeError> {
        let name = request.path.trim_end_matches("/eviction").rsplit('/').next().unwrap();
        let is_eviction = matches!(request.method, Method::Post);
        let owner = if is_eviction { name.rsplit_once('-').unwrap().0 } else { name };
        if is_eviction
            && self
                .budgets
                .iter()
                .any(|(owners, limit)| owners.contains(&owner) && self.down(owners) >= *limit)
        {
            return Err(KubeError::Client("the eviction would violate the disruption budget".into()));
        }
        self.requests.borrow_mut().push(format!("{} {name}", if is_eviction { "evict" } else { "patch" }));
        let surges = self
            .controllers
            .iter()
            .any(|(_, it, spec)| *it == owner && spec["strategy"]["type"] == "RollingUpdate");
        for pod in self.pods.borrow_mut().iter_mut().filter(|it| it.name == name || it.owner == name) {
            (pod.is_new, pod.rounds_to_start) = (true, if surges && !is_eviction { 0 } else { START_ROUNDS });
        }
        Ok(String::new())
    }
}

const MONITORS: [&str; 3] = ["mon-a", "mon-b", "mon-c"];

fn strategy(kind: &str) -> Value {
    json!({ "strategy": { "type": kind } })
}

fn monitors() -> Api {
    MONITORS
        .into_iter()
        .fold(Api::default(), |api, name| api.with("Deployment", name, 1, strategy("Recreate")))
}

fn dependents(api: &Api, key: Key) -> Value {
    let request = start::Request {
        keys: &[key],
        same_key: false,
        key_type: Some(KeyType::Ecdsa),
        certificate: None,
        key: None,
    };
    let secrets = request.prepare(&REAL, NOW).unwrap().add_to(REAL.clone(), NOW).unwrap();
    let found = Dependents::find(api, &secrets, &[]).unwrap();
    let [restarted, manual] =
        [found.restarted, found.manual].map(|list| Vec::from_iter(list.into_iter().map(|it| it.name)));
    json!({ "restarted": restarted, "manual": manual, "blocked": found.blocked })
}

#[test]
fn workloads_of_one_service_restart_one_at_a_time_with_or_without_a_budget() {
    for budgets in [vec![(&MONITORS[..], 1)], Vec::new()] {
        let api = Api { budgets, ..monitors() };
        assert_eq!(api.run(&mut Restarts::default(), || assert!(api.down(&MONITORS) <= 1)), [""; 0]);
        assert_eq!(api.requests.take(), ["evict mon-a-0", "evict mon-b-0", "evict mon-c-0"]);
    }
}

#[test]
fn only_a_deployment_without_a_budget_gets_a_rolling_update() {
    let paused = json!({ "strategy": { "type": "RollingUpdate" }, "paused": true });
    let api = Api { budgets: vec![(&["guarded"], 1)], ..Api::default() }
        .with("Deployment", "guarded", 2, strategy("RollingUpdate"))
        .with("Deployment", "paused", 1, paused)
        .with("Deployment", "plain", 2, strategy("RollingUpdate"))
        .with("StatefulSet", "db", 2, json!({}))
        .with("StatefulSet", "reserved", 1, json!({ "updateStrategy": { "type": "OnDelete" } }));
    assert_eq!(api.run(&mut Restarts::default(), || assert!(api.down(&["db"]) <= 1)), [""; 0]);
    assert_eq!(
        api.requests.take(),
        ["evict guarded-1", "evict guarded-0", "evict paused-0", "patch plain", "evict db-1", "evict db-0"]
    );
}

#[test]
fn dry_run_names_what_blocks_and_the_other_workloads_still_restart() {
    let api = Api { budgets: vec![(&["mon-a"], 0)], ..monitors() }
        .with("StatefulSet", "reserved", 1, json!({ "updateStrategy": { "type": "OnDelete" } }))
        .with("Job", "backup", 1, json!({}));
    assert_eq!(
        dependents(&api, Key::Ca),
        json!({ "restarted": MONITORS, "manual": ["backup", "reserved"],
            "blocked": ["cannot restart Deployment a/mon-a: PodDisruptionBudget a/mon-a allows no disruption"] })
    );
    assert_eq!(api.run(&mut Restarts::default(), || {}), ["mon-a"]);
    assert_eq!(api.requests.take(), ["evict mon-b-0", "evict mon-c-0"]);
}

#[test]
fn workload_that_does_not_recover_stops_its_namespace_until_it_is_forced() {
    let (api, restarts) = (Api { broken: "mon-a", ..monitors() }, &mut Restarts::default());
    assert_eq!(api.run(restarts, || {}), MONITORS);
    assert_eq!(api.requests.take(), ["evict mon-a-0"]);
    assert!(
        restarts.abandon_stuck(&workloads::find(&api, &Stale::ClusterCa(REAL.server_trust()), &[]).unwrap())
    );
    assert_eq!(api.run(restarts, || {}), [""; 0]);
}

#[test]
fn repeated_rotation_spares_the_healthy_replicas_of_a_degraded_workload() {
    for (broken, at) in [("db-0", 0), ("db-2", 2)] {
        let mut api = Api { broken, ..Api::default() }.with("StatefulSet", "db", 3, json!({}));
        api.pods.get_mut()[at].rounds_to_start = 1;
        assert_eq!(
            dependents(&api, Key::Ca)["blocked"],
            json!([
                "the restarts in its namespace wait for StatefulSet a/db: only 2 of 3 replicas are available"
            ])
        );
        for _ in 0..3 {
            assert_eq!(api.run(&mut Restarts::default(), || assert_eq!(api.down(&["db"]), 1)), ["db"]);
        }
        assert_eq!(api.requests.take(), [format!("evict {broken}")]);
        api.broken = "";
        assert_eq!(api.run(&mut Restarts::default(), || assert!(api.down(&["db"]) <= 1)), [""; 0]);
        assert_eq!(api.requests.take().len(), 2);
    }
}

#[test]
fn repeated_rotation_still_waits_for_the_workload_that_is_down() {
    let api = Api { broken: "mon-a", ..monitors() };
    for _ in 0..3 {
        api.run(&mut Restarts::default(), || assert_eq!(api.down(&MONITORS), 1));
    }
    assert_eq!(api.requests.take(), ["evict mon-a-0"]);
}

#[test]
fn only_a_deployment_loses_its_unready_pod_on_a_skipped_node() {
    let mut api = Api::default().with("Deployment", "web", 2, strategy("RollingUpdate"));
    api = api.with("StatefulSet", "db", 2, json!({}));
    api.pods.get_mut().iter_mut().step_by(2).for_each(|it| it.rounds_to_start = 1);
    let found = workloads::find(&api, &Stale::ClusterCa(REAL.server_trust()), &["w1".into()]).unwrap();
    Restarts::default().advance(&api, &found);
    assert_eq!(api.requests.take(), ["evict web-0"]);
}

#[test]
fn deployment_that_cannot_start_a_second_pod_is_evicted() {
    let mut spec = strategy("RollingUpdate");
    spec["pod"] = json!({ "containers": [{ "ports": [{ "hostPort": 80 }] }] });
    let api = Api::default().with("Deployment", "proxy", 1, spec);
    assert_eq!(api.run(&mut Restarts::default(), || {}), [""; 0]);
    assert_eq!(api.requests.take(), ["evict proxy-0"]);
}

#[test]
fn new_token_key_restarts_the_pods_that_copy_a_token() {
    let pod = |spec: Value| json!({ "pod": spec });
    let variable = json!({ "valueFrom": { "secretKeyRef": { "name": "robot" } } });
    let api = monitors()
        .with(
            "DaemonSet",
            "calico",
            1,
            pod(json!({ "volumes": [{ "hostPath": { "path": "/etc/cni/net.d/" } }] })),
        )
        .with("Deployment", "mounts", 1, pod(json!({ "volumes": [{ "secret": { "secretName": "robot" } }] })))
        .with(
            "Deployment",
            "other",
            1,
            pod(json!({ "volumes": [{ "secret": { "secretName": "password" } }] })),
        )
        .with("Deployment", "variable", 1, pod(json!({ "containers": [{ "env": [variable] }] })));
    assert_eq!(dependents(&api, Key::ServiceAccount)["restarted"], json!(["calico", "mounts", "variable"]));
    assert_eq!(dependents(&api, Key::EtcdCa)["restarted"], json!([]));
}
