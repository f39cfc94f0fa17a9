//! Simulates workers that run the real upgrade agent while they wait for a task, and measures their load on the API.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use host::api::objects::Object;
use host::api::upgrade::{StoredPlan, config_map};
use model::pki::admin;
use model::role::NodeSpec;
use model::upgrade::{DesiredState, Plan, Source, Upgrade, UpgradeSpec, Work};
use node::rollout::node::NodeUpgrader;
use node::system::facts::Facts;
use serde_json::{Value, json};
use workstation::project::secrets::Secrets;

use crate::api::{Api, Identity, Respond, Timeline, Times, not_found};
use crate::worker::Worker;
use crate::worst_second;

/// The workers start within this time, as their one-minute timers make them. The measurement starts afterwards.
const START_PERIOD: Duration = Duration::from_secs(60);

/// Runs `workers` workers, and returns the figures of a period of length `measured`.
pub fn simulate(spec: &NodeSpec, secrets: &Secrets, workers: usize, measured: Duration) -> Value {
    let pair = admin(&secrets.ca, time::OffsetDateTime::now_utc()).expect("the CA can sign");
    let version = spec.kubernetes().expect("a worker runs Kubernetes").version;
    let plan = Plan::new("a", version, Work::Upgrade(Upgrade::new("next", Source::default(), version)));
    let stored = StoredPlan::signed(&plan, &pair.clone().into()).expect("the key can sign");
    let upgrade_spec = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: 0 };
    let end = START_PERIOD + measured;
    let respond = responder(config_map(&upgrade_spec, &stored).body(), end);
    let timeline = Timeline { answers: Duration::ZERO, closes: false };
    let api = Api::bind(Identity::new(secrets), timeline, respond).expect("a port on loopback is free");
    let (address, requests, connections) = (api.address, api.requests.clone(), api.connections.clone());
    api.serve(Instant::now());
    thread::scope(|scope| {
        for n in 0..workers {
            let kubelet = pair.in_one();
            let run = move || {
                thread::sleep(START_PERIOD.mul_f64(n as f64 / workers as f64));
                let spec = NodeSpec { name: format!("w{n}").parse().expect("a name"), ..spec.clone() };
                let host = Worker::joined(address, kubelet);
                NodeUpgrader { host: &host, spec: &spec, facts: &Facts::default(), try_node_lock: &|| None }
                    .run();
            };
            thread::Builder::new()
                .stack_size(512 << 10)
                .spawn_scoped(scope, run)
                .expect("a thread can be started");
        }
    });
    let in_period = |times: &Times| {
        let mut times = times.lock().expect("no holder panicked").clone();
        times.retain(|at| (START_PERIOD..end).contains(at));
        times.sort();
        times
    };
    let per_second = |times: &[Duration]| (times.len() as f64 / measured.as_secs_f64() * 10.0).round() / 10.0;
    let requests = in_period(&requests);
    json!({
        "workers": workers,
        "seconds": measured.as_secs(),
        "requests_per_second": per_second(&requests),
        "worst_second": worst_second(&requests),
        "connections_per_second": per_second(&in_period(&connections)),
    })
}

/// Serves the upgrade's ConfigMap and Nodes that never change. The upgrade finishes at `end`.
fn responder(mut config_map: Value, end: Duration) -> Respond {
    config_map["metadata"]["uid"] = "1".into();
    Arc::new(move |path: &str, at: Duration| {
        let node = |name: &str| json!({ "metadata": { "name": name, "uid": name, "resourceVersion": "1" } });
        let body = if path.ends_with("/configmaps/kindling-upgrade") {
            let mut config_map = config_map.clone();
            if at >= end {
                config_map["data"]["phase"] = "\"done\"".into();
            }
            config_map
        } else if let Some(name) = path.strip_prefix("/api/v1/nodes/") {
            node(name)
        } else if let Some((_, seconds)) = path.split_once("timeoutSeconds=") {
            thread::sleep(
                Duration::from_secs(seconds.parse().expect("a number")).min(end.saturating_sub(at)),
            );
            json!({ "type": "ADDED", "object": node("any") })
        } else {
            return not_found();
        };
        ("200 OK", body.to_string())
    })
}
