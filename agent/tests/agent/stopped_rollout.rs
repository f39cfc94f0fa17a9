//! Tests the cordon of a node that has rolled back automatically, when the rollout stops and when it is resumed.

use host::Host;
use host::api::paths::DNS_PODS;
use host::fake::Fake;
use model::upgrade::{ASSIGNMENT, Assignment, Done, REPORT, Report, Task, UpgradeSpec};
use serde_json::json;

use crate::coordinator::{draining, step, upgrade_data};
use crate::upgrade::{administrator, stored, upgrade_spec};

/// Returns the coordinator of a cluster in which cp2 has failed to boot the new image.
fn rolled_back(is_cordoned: bool, cordoned_before: bool) -> Fake {
    let host = draining(&[], &[]);
    let assignment = Assignment { cordoned_before, ..Assignment::new("a", 1, Task::Boot, host.wall_clock()) };
    let assignment = assignment.signed("cp2", administrator()).unwrap();
    let report = Report { plan: "a".into(), attempt: 1, done: Done::Kubeadm, failed: Some("panic".into()) };
    let mut cluster = host.cluster.borrow_mut();
    cluster.is_cordoned = is_cordoned;
    let node = &mut cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"][0];
    node["spec"] = json!({ "unschedulable": is_cordoned });
    node["metadata"]["annotations"] =
        json!({ ASSIGNMENT: json!(assignment).to_string(), REPORT: json!(report).to_string() });
    drop(cluster);
    host
}

#[test]
fn stop_removes_its_own_cordon_only_if_cluster_dns_has_no_other_node() {
    for (is_scheduled, by_operator, stays_cordoned) in
        [("False", false, false), ("False", true, true), ("True", false, true)]
    {
        let host = rolled_back(true, by_operator);
        let pod = json!({
            "metadata": { "name": "coredns", "uid": "1" },
            "status": { "conditions": [{ "type": "PodScheduled", "status": is_scheduled }] },
        });
        host.cluster.borrow_mut().answers.insert(DNS_PODS.into(), json!({ "items": [pod] }));
        step(&host, None);
        assert_eq!(upgrade_data(&host, "phase"), "\"stopped\"");
        assert_eq!(host.cluster.borrow().is_cordoned, stays_cordoned, "{is_scheduled} {by_operator}");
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
