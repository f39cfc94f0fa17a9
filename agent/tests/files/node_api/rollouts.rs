//! A rollout starts by compare-and-swap, and a command reports only its own rollout's result.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::{Site, kubernetes};
use host::api::upgrade::{StoredPlan, config_map};
use host::server::{Response, StatusCode};
use model::upgrade::{DesiredState, Plan, UpgradeSpec, Work};

/// What a colleague does when the command writes its plan.
#[derive(Clone, Copy, PartialEq)]
enum Rival {
    /// Starts and finishes another rollout just before the write.
    ComesFirst,
    /// Aborts the command's rollout, and finishes another one, before the command has read any status.
    Replaces,
}

fn finished(id: &str, version: &str) -> Value {
    let plan = Plan::new(id, "v1.37.2".parse().unwrap(), Work::Reboot(Default::default()));
    let spec = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: 0 };
    let mut data = config_map(&spec, &StoredPlan::default()).data;
    data.insert("plan".into(), json!(spec.plan).to_string());
    data.insert("phase".into(), "\"done\"".into());
    json!({ "metadata": { "name": "kindling-upgrade", "uid": "1", "resourceVersion": version }, "data": data })
}

fn reboot_with(rival: Rival, message: &str) {
    let Some(site) = Site::with_nodes(&["master1", "master2", "master3", "node1", "ha1", "ha2"]) else {
        return;
    };
    let stored = Arc::new(Mutex::new(finished("earlier", "1")));
    let shared = Arc::clone(&stored);
    kubernetes::serve_with(
        &site.cluster,
        &site.secrets.ca,
        |_| true,
        move |request| {
            let mut stored = shared.lock().unwrap();
            let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
            Some(match (request.method.as_str(), request.path.ends_with("/configmaps/kindling-upgrade")) {
                ("GET", true) => Response::ok(stored.to_string()),
                ("PUT", true) => {
                    assert_eq!(body["metadata"]["resourceVersion"], "1");
                    *stored = finished("rival", "2");
                    if rival == Rival::ComesFirst {
                        return Some(Response { status: StatusCode::CONFLICT, ..Response::ok("{}") });
                    }
                    let own: Value = serde_json::from_str(body["data"]["plan"].as_str().unwrap()).unwrap();
                    stored["data"]["previous"] = json!([own["id"], "aborted"]).to_string().into();
                    Response::ok("{}")
                }
                _ if request.path.ends_with("/kindling-setup") => return None,
                _ => Response::ok(r#"{"items": []}"#),
            })
        },
    );
    site.expect("reboot node1 --yes", 1, message);
    assert_eq!(stored.lock().unwrap()["metadata"]["resourceVersion"], "2");
}

#[test]
fn rollout_does_not_overwrite_one_that_started_after_its_checks() {
    reboot_with(Rival::ComesFirst, "another command has started a rollout");
}

#[test]
fn command_does_not_report_the_success_of_another_rollout() {
    reboot_with(Rival::Replaces, "another rollout has replaced this one before it finished");
}

#[test]
fn full_etcd_is_reported_as_the_cause_of_a_silent_rollout() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let mut running = finished("blocked", "1");
    running["data"]["phase"] = "\"running\"".into();
    kubernetes::serve_with(
        &site.cluster,
        &site.secrets.ca,
        |_| true,
        move |request| match request.method.as_str() {
            "GET" => request
                .path
                .ends_with("/configmaps/kindling-upgrade")
                .then(|| Response::ok(running.to_string())),
            _ => Some(Response {
                status: StatusCode::INTERNAL_SERVER_ERROR,
                ..Response::ok(r#"{"message":"etcdserver: mvcc: database space exceeded"}"#)
            }),
        },
    );
    site.expect("rollout status", 3, "blocked, because etcd has reached its quota");
    site.expect("rollout abort", 1, "run `kindling etcd defrag`");
}
