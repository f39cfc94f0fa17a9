//! Tests the cordon of a node that has rolled back automatically, when the rollout stops and when it is resumed.

use host::Host;
use host::api::paths;
use host::fake::Fake;
use model::upgrade::{ASSIGNMENT, Assignment, Done, REPORT, Report, Task, UpgradeSpec};
use serde_json::{Value, json};

use crate::coordinator::{draining, step, upgrade_data};
use crate::upgrade::{administrator, stored, upgrade_spec};

/// Returns the coordinator of a cluster in which cp2 has failed to boot the new image.
fn rolled_back(is_cordoned: bool, cordoned_before: bool) -> Fake {
    let host = draining(&[], &[]);
    let assignment = Assignment { cordoned_before, ..Assignment::new("a", 1, Task::Boot, host.wall_clock()) };
    let assignment = assignment.signed("cp2", administrator()).unwrap();
    let report = Report {
        plan: "a".into(),
        attempt: 1,
        done: Done::Kubeadm,
        failed: Some("panic".into()),
        check: None,
    };
    let mut cluster = host.cluster.borrow_mut();
    cluster.is_cordoned = is_cordoned;
    let node = &mut cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"][0];
    node["spec"] = json!({ "unschedulable": is_cordoned });
    node["status"]["allocatable"] = json!({ "pods": "110" });
    node["metadata"]["annotations"] =
        json!({ ASSIGNMENT: json!(assignment).to_string(), REPORT: json!(report).to_string() });
    drop(cluster);
    host
}

#[test]
fn stop_removes_its_own_cordon_only_if_pods_have_no_other_node() {
    // The columns: whether the node is tainted, a pod is unschedulable, and the operator has cordoned the node.
    for (case, stays_cordoned) in [
        ([true, true, false], false),
        ([true, true, true], true),
        ([true, false, false], true),
        ([false, false, false], false),
    ] {
        let [is_tainted, is_pending, by_operator] = case;
        let host = rolled_back(true, by_operator);
        let pod = json!({
            "metadata": { "name": "coredns", "uid": "1" },
            "spec": { "tolerations": [{ "key": "control-plane", "operator": "Exists" }] },
            "status": { "conditions": [{ "type": "PodScheduled", "status": "False" }] },
        });
        let taint = json!({ "key": "control-plane", "effect": "NoSchedule" });
        let mut cluster = host.cluster.borrow_mut();
        cluster
            .answers
            .insert(paths::pods_on(""), json!({ "items": Vec::from_iter(is_pending.then_some(pod)) }));
        cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"][0]["spec"]["taints"] =
            Value::from_iter(is_tainted.then_some(taint));
        drop(cluster);
        step(&host, None);
        assert_eq!(upgrade_data(&host, "phase"), "\"stopped\"");
        assert_eq!(host.cluster.borrow().is_cordoned, stays_cordoned, "{case:?}");
    }
}

#[test]
fn resume_drains_an_uncordoned_node_before_its_reboot() {
    for (is_cordoned, task) in [(true, Task::Boot), (false, Task::Drain)] {
        let host = rolled_back(is_cordoned, false);
        host.cluster.borrow_mut().upgrade = Some(stored(&UpgradeSpec { attempt: 2, ..upgrade_spec() }));
        step(&host, None);
        let cluster = host.cluster.borrow();
        let text = cluster.node_says[&format!("annotations {ASSIGNMENT}")].as_str().unwrap();
        let assignment: Assignment = serde_json::from_str(text).unwrap();
        assert_eq!((assignment.task, assignment.attempt, cluster.is_cordoned), (task, 2, true));
    }
}
