//! The commands that drain a node print what that does to the workloads, and start no drain that cannot finish.

use serde_json::{Value, json};

use super::{Site, kubernetes};
use host::server::Response;
use model::config::change::{Change, Class};

const BUDGET: &str = "the drain of node1 cannot finish: PodDisruptionBudget shop/keep allows 1 disruption(s)";
const DIRECT: [&str; 4] = ["reboot --direct", "node shutdown", "node reset", "node remove"];

/// Serves a cluster in which no pod can leave node1. That node has a pod without a controller, and two replicas.
fn site(has_budget: bool) -> Option<Site> {
    let site = Site::with_nodes(&["master1", "master2", "master3", "node1", "node2", "node3", "ha1", "ha2"])?;
    let metadata = |name: &str| json!({ "namespace": "shop", "name": name, "uid": name });
    let pods = ["bare", "web-1", "web-2"].map(|name| {
        let status = json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] });
        let spec = json!({ "nodeName": "node1", "nodeSelector": { "disk": "fast" } });
        let mut pod = json!({ "metadata": metadata(name), "spec": spec, "status": status });
        if name != "bare" {
            pod["metadata"]["labels"] = json!({ "app": "web", "pod-template-hash": "x" });
            pod["metadata"]["ownerReferences"] =
                json!([{ "kind": "ReplicaSet", "name": "web-x", "controller": true }]);
        }
        pod
    });
    let deployment = json!({ "metadata": metadata("web"), "spec": { "replicas": 2 } });
    let budget = json!({
        "metadata": metadata("keep"),
        "spec": { "selector": { "matchLabels": { "app": "web" } } },
        "status": { "expectedPods": 2, "currentHealthy": 2, "desiredHealthy": 1, "disruptionsAllowed": 1 },
    });
    kubernetes::serve_with(
        &site.cluster,
        &site.secrets.ca,
        |_| true,
        move |request| {
            let items = match request.path.rsplit('/').next()? {
                "pods" => json!(pods),
                "deployments" => json!([deployment]),
                "poddisruptionbudgets" if has_budget => json!([budget]),
                _ if request.path.contains("/configmaps/") => return None,
                _ => json!([]),
            };
            Some(Response::ok(json!({ "items": items }).to_string()))
        },
    );
    Some(site)
}

/// Returns each effect as `REASON OBJECT`.
fn effects(disruptions: &Value) -> Vec<String> {
    let effect = |it: &Value| format!("{} {}", it["reason"], it["objects"][0]).replace('"', "");
    disruptions.as_array().unwrap().iter().map(effect).collect()
}

#[test]
fn budget_that_can_never_allow_the_drain_refuses_it_until_the_remedy_is_followed() {
    let Some(site) = site(true) else { return };
    site.script.lock().unwrap().changes = vec![Change::drift("/etc/hosts", Class::Drain, Vec::new())];
    for (command, code) in [("reboot node1", 78), ("apply --cluster", 5)] {
        let output = site.expect(&format!("{command} --dry-run --json"), code, BUDGET);
        assert_eq!(
            effects(&serde_json::from_str::<Value>(&output).unwrap()["disruptions"]),
            [
                "blocking-disruption-budget PodDisruptionBudget shop/keep",
                "pod-without-controller Pod shop/bare",
                "workload-down Deployment shop/web"
            ]
        );
        site.expect(&format!("{command} --yes"), 78, "--force-drain node1");
        site.expect(&format!("{command} --force-drain node1"), 2, "Deployment shop/web is down");
    }
    for command in DIRECT {
        site.expect(&format!("{command} node1 --dry-run"), 1, BUDGET);
        site.expect(&format!("{command} node2 node1 --yes"), 1, "pass --no-drain");
        site.expect(&format!("{command} node1 --dry-run --no-drain"), 0, "");
    }
    assert_eq!(site.take_performed(), [""; 0]);
}

#[test]
fn pod_without_a_controller_is_lost_only_with_its_node() {
    let Some(site) = site(false) else { return };
    for command in DIRECT {
        let is_removal = command.ends_with("reset") || command.ends_with("remove");
        let (reason, fate) = if is_removal {
            ("pod-deleted", "is deleted from")
        } else {
            ("pod-without-controller", "stays on")
        };
        let text = format!("pod shop/bare has no controller: it {fate} node1");
        let output: Value =
            serde_json::from_str(&site.expect(&format!("{command} node1 --dry-run --json"), 0, &text))
                .unwrap();
        assert_eq!(
            effects(&output["nodes"][0]["result"]["disruptions"])[0],
            format!("{reason} Pod shop/bare")
        );
        site.expect(&format!("{command} node2 --dry-run"), 0, "no workload is expected to be down");
    }
}

#[test]
fn workloads_that_cannot_be_read_are_not_reported_as_unaffected() {
    let Some(site) = Site::with_nodes(&["master1", "master2", "master3", "node1", "ha1", "ha2"]) else {
        return;
    };
    kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true);
    for command in ["reboot", "reboot --direct"] {
        let output =
            site.expect(&format!("{command} node1 --dry-run --json"), 0, "cannot predict the effect");
        assert!(output.replace(' ', "").contains(r#""disruptions":null"#), "{output}");
    }
}
