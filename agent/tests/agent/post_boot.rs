//! Tests the coordinator's health checks before a worker's drain and after its reboot.

use std::time::Duration;

use host::Host;
use host::api::admin_client::AdminClient;
use host::api::{lease, paths};
use host::fake::Fake;
use model::upgrade::{ASSIGNMENT, Assignment, Baseline, Check, Done, REPORT, Report, Task, UpgradeSpec};
use node::rollout::coordinator::{Coordinator, Progress};
use serde_json::{Value, json};

use crate::coordinator::upgrade_data;
use crate::support::spec;
use crate::upgrade::{NEW, administrator, assign, follow, node, stored, upgrade_spec};

const OLD: &str = "1.36.3-1";
const CNI: &str = "kube-flannel/cni";

fn baseline() -> Baseline {
    Baseline { image: OLD.into(), daemon_sets: [CNI.to_owned()].into(), network: true }
}

fn with_baseline(host: &Fake, task: Task) -> Assignment {
    let assignment =
        Assignment { baseline: Some(baseline()), ..Assignment::new("a", 1, task, host.wall_clock()) };
    assignment.signed("w1", administrator()).unwrap()
}

/// Returns the coordinator of a cluster whose only remaining node is the worker w1, which runs `image`.
fn cluster(upgrade_spec: &UpgradeSpec, image: &str, task: Option<Task>) -> Fake {
    let host = node("cp1");
    host.cluster_is_up.set(true);
    let report = Report { plan: "a".into(), attempt: 1, done: Done::Staged, failed: None, check: None };
    let assignment = task.map(|task| with_baseline(&host, task));
    let annotations = json!({ ASSIGNMENT: json!(assignment).to_string(), REPORT: json!(report).to_string() });
    let ready = json!([{ "type": "Ready", "status": "True" }]);
    let worker = json!({
        "metadata": { "name": "w1", "uid": "w1", "labels": { "kindling/image": image }, "annotations": annotations },
        "status": { "conditions": ready },
    });
    let labels = json!({ "kindling/image": NEW, "node-role.kubernetes.io/control-plane": "" });
    let control_plane = json!({
        "metadata": { "name": "cp2", "uid": "cp2", "labels": labels, "annotations": { REPORT: json!(Report { done: Done::Kubeadm, ..report }).to_string() } },
        "status": { "conditions": ready, "addresses": [{ "type": "InternalIP", "address": "10.0.0.12" }] },
    });
    host.cluster.borrow_mut().upgrade = Some(stored(upgrade_spec));
    host.cluster
        .borrow_mut()
        .answers
        .insert("/api/v1/nodes".into(), json!({ "items": [control_plane, worker] }));
    set_cni_pod(&host, true, 0);
    host
}

fn set_cni_pod(host: &Fake, is_ready: bool, container: u64) {
    let owner = json!({ "kind": "DaemonSet", "apiVersion": "apps/v1", "name": "cni", "controller": true });
    let status = if is_ready { "True" } else { "False" };
    let pod = json!({
        "metadata": { "name": "cni-1", "namespace": "kube-flannel", "uid": "1", "ownerReferences": [owner] },
        "status": {
            "conditions": [{ "type": "Ready", "status": status }],
            "containerStatuses": [{ "containerID": container.to_string(), "state": { "waiting": { "reason": "CrashLoopBackOff" } } }],
        },
    });
    host.cluster.borrow_mut().answers.insert(paths::pods_on("w1"), json!({ "items": [pod] }));
}

/// Runs the coordinator until it changes w1's assignment or stops. Returns the elapsed seconds and the new assignment.
fn next_assignment(host: &Fake, before_poll: impl Fn(u64)) -> (u64, Option<Assignment>) {
    let spec = spec("cp1@v1.36.3");
    let role = spec.control_plane().unwrap();
    let client = AdminClient::own_first(host, &spec, role).unwrap();
    let lock = lease::acquire(&client, lease::UPGRADE, "cp1", 60, &mut |_| {}).unwrap();
    let (start, mut progress) = (host.now(), Progress::default());
    loop {
        let seconds = (host.now() - start).as_secs();
        assert!(seconds < 3600, "{}", upgrade_data(host, "said"));
        before_poll(seconds);
        let end = Coordinator { host, spec: &spec, role }.step(&client, &lock, &mut progress).unwrap();
        if end.is_some() || host.log.take().contains(&"Patch /api/v1/nodes/w1".to_owned()) {
            let stored = host.cluster.borrow().node_says.get("annotations kindling/turn").cloned();
            return (
                seconds,
                stored.as_ref().and_then(Value::as_str).map(|text| serde_json::from_str(text).unwrap()),
            );
        }
        lock.keep().unwrap();
        host.sleep(Duration::from_secs(2));
    }
}

#[test]
fn healthy_node_is_released_once_its_daemon_sets_are_stable() {
    assert_eq!(next_assignment(&cluster(&upgrade_spec(), NEW, Some(Task::Boot)), |_| {}), (10, None));
}

#[test]
fn node_is_reverted_if_a_daemon_set_fails_or_restarts_or_the_probe_fails() {
    type Fault = fn(&Fake, u64);
    let faults: [(Fault, &str); 3] = [
        (|host, _| set_cni_pod(host, false, 0), "DaemonSet kube-flannel/cni is not ready (CrashLoopBackOff)"),
        (|host, seconds| set_cni_pod(host, true, seconds / 6), "have not stayed ready"),
        (
            |host, _| host.cluster.borrow_mut().probe_error = Some("lookup failed".into()),
            "Service: lookup failed",
        ),
    ];
    for (fault, cause) in faults {
        let host = cluster(&upgrade_spec(), NEW, Some(Task::Boot));
        let (seconds, assignment) = next_assignment(&host, |seconds| fault(&host, seconds));
        assert_eq!((seconds, assignment.unwrap().task), (600, Task::Revert), "{cause}");
        assert!(upgrade_data(&host, "stopping").contains(cause), "{}", upgrade_data(&host, "stopping"));
    }
}

#[test]
fn node_is_released_only_once_it_reports_no_new_fault() {
    let new = |names: &[&str]| Check::NewFaults(names.iter().map(|it| (*it).to_owned()).collect());
    const DISK: &str = "/data (disk-unavailable)";
    // The node reports the first result for a minute, and then the second.
    for (first, then, expected) in [
        (Check::Pending, new(&[]), (60, None)),
        (new(&[DISK]), new(&[]), (60, None)),
        (Check::Pending, new(&[DISK]), (600, Some(Task::Revert))),
        // The new image has an agent that does not compare its faults.
        (Check::Pending, Check::Pending, (120, None)),
    ] {
        let host = cluster(&upgrade_spec(), NEW, Some(Task::Boot));
        let (seconds, assignment) = next_assignment(&host, |seconds| {
            let check = Some(if seconds < 60 { first.clone() } else { then.clone() });
            let report = Report { plan: "a".into(), attempt: 1, done: Done::Staged, failed: None, check };
            let mut cluster = host.cluster.borrow_mut();
            let worker = &mut cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"][1];
            worker["metadata"]["annotations"][REPORT] = json!(report).to_string().into();
        });
        assert_eq!((seconds, assignment.map(|it| it.task)), expected);
        assert_eq!(upgrade_data(&host, "stopping").contains(DISK), expected.1.is_some());
    }
}

/// Cordons w1, and taints the other node. Returns a function that shows the fake's cordon in the list of Nodes.
fn make_only_worker(host: &Fake) -> impl Fn() {
    host.cluster.borrow_mut().is_cordoned = true;
    move || {
        let mut cluster = host.cluster.borrow_mut();
        let is_cordoned = cluster.is_cordoned;
        let nodes = &mut cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"];
        nodes[0]["spec"] = json!({ "taints": [{ "key": "control-plane", "effect": "NoSchedule" }] });
        nodes[1]["spec"] = json!({ "unschedulable": is_cordoned });
    }
}

/// Like [`next_assignment`], but continues after a patch that only uncordons w1.
fn next_task(host: &Fake, before_poll: impl Fn(u64)) -> Option<Task> {
    next_assignment(host, &before_poll);
    assert!(!host.cluster.borrow().is_cordoned);
    next_assignment(host, before_poll).1.map(|it| it.task)
}

#[test]
fn only_worker_is_uncordoned_for_the_pods_on_which_its_checks_depend() {
    let host = cluster(&upgrade_spec(), NEW, Some(Task::Boot));
    let show_cordon = make_only_worker(&host);
    let needs_deployment = |_| {
        show_cordon();
        let is_cordoned = host.cluster.borrow().is_cordoned;
        set_cni_pod(&host, !is_cordoned, 0);
        host.cluster.borrow_mut().probe_error = is_cordoned.then(|| "no webhook".into());
    };
    assert_eq!(next_task(&host, needs_deployment), None);
    assert_eq!(upgrade_data(&host, "stopping"), "");
}

#[test]
fn only_worker_stays_schedulable_when_it_is_reverted() {
    let host = cluster(&upgrade_spec(), NEW, Some(Task::Boot));
    let show_cordon = make_only_worker(&host);
    set_cni_pod(&host, false, 0);
    assert_eq!(next_task(&host, |_| show_cordon()), Some(Task::Revert));
    assert!(!host.cluster.borrow().is_cordoned);
}

#[test]
fn reverted_node_boots_the_image_of_its_baseline() {
    let host = node("w1");
    host.put("/usr/lib/os-release", &format!("IMAGE_VERSION={NEW}\n"));
    assign(&host, &with_baseline(&host, Task::Revert));
    assert!(follow(&host, "w1", &upgrade_spec()));
    assert_eq!(host.armed().as_deref(), Some(OLD));
}

#[test]
fn only_a_fault_that_the_plan_reported_is_left_out_of_the_baseline() {
    let baseline_of =
        |host: &Fake| next_assignment(host, |_| {}).1.and_then(|assignment| assignment.baseline);
    assert_eq!(baseline_of(&cluster(&upgrade_spec(), OLD, None)), Some(baseline()));

    let host = cluster(&upgrade_spec(), OLD, None);
    set_cni_pod(&host, false, 0);
    assert_eq!(baseline_of(&host), None);
    assert!(
        upgrade_data(&host, "said").contains("for 30 minutes: w1: the pod of DaemonSet kube-flannel/cni")
    );

    let mut reported = upgrade_spec();
    reported.plan.unhealthy.insert(CNI.into(), ["w1".to_owned()].into());
    let host = cluster(&reported, OLD, None);
    set_cni_pod(&host, false, 0);
    host.cluster.borrow_mut().probe_error = Some("no network".into());
    assert_eq!(baseline_of(&host), Some(Baseline { daemon_sets: [].into(), network: false, ..baseline() }));
}

#[test]
fn network_that_worked_earlier_in_the_upgrade_blocks_the_next_node_when_it_fails() {
    let host = cluster(&upgrade_spec(), OLD, None);
    host.cluster.borrow_mut().upgrade.as_mut().unwrap().insert("probed".into(), "1".into());
    host.cluster.borrow_mut().probe_error = Some("lookup failed".into());
    assert_eq!(next_assignment(&host, |_| {}).1, None);
    assert!(upgrade_data(&host, "said").ends_with("lookup failed"));
}
