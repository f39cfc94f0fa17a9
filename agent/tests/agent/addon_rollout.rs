//! Tests the last step of an upgrade, in which the coordinator waits for the add-ons.

use std::time::Duration;

use host::Host;
use host::api::admin_client::AdminClient;
use host::api::lease;
use host::api::objects::Time;
use host::fake::Fake;
use model::image::VERSION_LABEL;
use model::upgrade::UpgradeSpec;
use node::rollout::coordinator::{Coordinator, Progress};
use serde_json::{Value, json};

use crate::coordinator::upgrade_data;
use crate::support::spec;
use crate::upgrade::{NEW, node, stored, upgrade_spec};

const MANIFEST: &str = "kind: DaemonSet\n";
const WORKERS: [&str; 3] = ["w1", "w2", "w3"];

/// Returns the coordinator of a cluster whose nodes have all been upgraded, and whose add-on has been applied.
fn upgraded(upgrade_spec: &UpgradeSpec, w3_ready: &str) -> Fake {
    let host = node("cp1");
    host.cluster_is_up.set(true);
    host.put("/usr/lib/os-release", &format!("IMAGE_VERSION=\"{NEW}\"\n"));
    host.put("/usr/share/kindling/addons/flannel.yaml", MANIFEST);
    let nodes = WORKERS.map(|name| {
        let ready = json!({ "type": "Ready", "status": if name == "w3" { w3_ready } else { "True" } });
        json!({ "metadata": { "name": name, "uid": name, "labels": { VERSION_LABEL: NEW } }, "status": { "conditions": [ready] } })
    });
    let applied = json!({ "metadata": { "name": "kindling-addons", "uid": "1" },
        "data": { "flannel": model::digest::sha256(MANIFEST.as_bytes()) } });
    let mut cluster = host.cluster.borrow_mut();
    cluster.upgrade = Some(stored(upgrade_spec));
    cluster.answers.extend([
        ("/api/v1/nodes".into(), json!({ "items": nodes })),
        ("/api/v1/namespaces/kube-system/configmaps/kindling-addons".into(), applied),
        ("/api/v1/namespaces/kube-system/pods".into(), json!({ "items": [] })),
    ]);
    for path in ["deployments/coredns", "daemonsets/kube-proxy"] {
        let idle = json!({ "metadata": { "name": "idle", "uid": "1" }, "spec": { "replicas": 0 } });
        cluster.answers.insert(format!("/apis/apps/v1/namespaces/kube-system/{path}"), idle);
    }
    drop(cluster);
    host
}

/// Sets the DaemonSet's state. Its containers have started at `started`, and the pod on `failing` is not ready.
fn set_daemon_set(host: &Fake, updated: usize, failing: &str, started: u64) {
    let started = Time(time::OffsetDateTime::from_unix_timestamp(started as i64).unwrap()).to_string();
    let pod = |node: &str| -> Value {
        let owner = json!({ "apiVersion": "apps/v1", "kind": "DaemonSet", "name": "kube-flannel-ds", "controller": true });
        json!({
            "metadata": { "name": node, "namespace": "kube-flannel", "uid": node, "ownerReferences": [owner] },
            "spec": { "nodeName": node },
            "status": {
                "phase": "Running",
                "conditions": [{ "type": "Ready", "status": if node == failing { "False" } else { "True" } }],
                "containerStatuses": [{ "name": "kube-flannel-ds", "ready": true, "state": { "running": { "startedAt": started } } }],
            },
        })
    };
    let status = json!({ "observedGeneration": 2, "desiredNumberScheduled": 3, "currentNumberScheduled": 3,
        "updatedNumberScheduled": updated, "numberAvailable": 3 - usize::from(!failing.is_empty()) });
    let metadata =
        json!({ "name": "kube-flannel-ds", "namespace": "kube-flannel", "uid": "1", "generation": 2 });
    host.cluster.borrow_mut().answers.extend([
        (
            "/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel-ds".into(),
            json!({ "metadata": metadata, "status": status }),
        ),
        ("/api/v1/namespaces/kube-flannel/pods".into(), json!({ "items": WORKERS.map(pod) })),
    ]);
}

/// Polls until the upgrade ends, and passes the elapsed seconds to `change` before each poll. Returns the last of these
/// times, and the final phase and message.
fn run(host: &Fake, change: impl Fn(u64)) -> (u64, String) {
    let spec = spec("cp1@v1.36.3");
    let role = spec.control_plane().unwrap();
    let client = AdminClient::own_first(host, &spec, role).unwrap();
    let lock = lease::acquire(&client, lease::UPGRADE, "cp1", 60, &mut |_| {}).unwrap();
    let (start, mut progress) = (host.now(), Progress::default());
    for _ in 0..1000 {
        let seconds = (host.now() - start).as_secs();
        change(seconds);
        if (Coordinator { host, spec: &spec, role }).step(&client, &lock, &mut progress).unwrap().is_some() {
            return (seconds, format!("{} {}", upgrade_data(host, "phase"), upgrade_data(host, "said")));
        }
        lock.keep().unwrap();
        host.sleep(Duration::from_secs(5));
    }
    panic!("the upgrade has not ended: {}", upgrade_data(host, "said"))
}

#[test]
fn upgrade_is_done_when_the_last_new_pod_has_stayed_ready_however_long_the_others_took() {
    let host = upgraded(&upgrade_spec(), "True");
    let start = host.wall_clock();
    let (seconds, end) = run(&host, |seconds| {
        let updated = (seconds / 400).min(3);
        set_daemon_set(&host, updated as usize, "", start + updated * 400);
    });
    assert!((1210..1225).contains(&seconds) && end == "\"done\" ", "{seconds} s: {end}");
}

#[test]
fn failing_addon_stops_an_upgrade_after_the_health_timeout_but_not_a_rollback() {
    for (is_rollback, phase) in [(false, "\"stopped\" all nodes have been upgraded, but"), (true, "\"done\"")]
    {
        let mut upgrade_spec = upgrade_spec();
        upgrade_spec.plan.kubernetes = upgrade_spec.plan.from();
        if is_rollback {
            upgrade_spec.plan.work = crate::upgrade::rollback_to(crate::upgrade::NEW, "v1.36.3");
        }
        let host = upgraded(&upgrade_spec, "True");
        let (seconds, end) = run(&host, |_| set_daemon_set(&host, 1, "w2", 0));
        let cause = format!(
            "{phase} an add-on has not rolled out: DaemonSet kube-flannel/kube-flannel-ds: its pod on w2 is not ready"
        );
        assert!((600..620).contains(&seconds) && end.starts_with(&cause), "{seconds} s: {end}");
    }
}

/// `kindling rollout resume` records the failing pods, so it ends an upgrade that an add-on has stopped.
#[test]
fn node_that_is_off_and_pod_that_failed_before_do_not_delay_the_end() {
    let mut resumed = upgrade_spec();
    resumed.plan.unhealthy.insert("kube-flannel/kube-flannel-ds".into(), ["w3".to_owned()].into());
    for host in [upgraded(&upgrade_spec(), "Unknown"), upgraded(&resumed, "True")] {
        let remark = "\"done\" DaemonSet kube-flannel/kube-flannel-ds finishes its update when all its pods are available";
        assert_eq!(run(&host, |_| set_daemon_set(&host, 0, "w3", 0)), (0, remark.to_owned()));
    }
}
