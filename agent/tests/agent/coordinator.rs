//! The control plane that conducts an upgrade, on a host in memory: how it drains a node, and that it changes nothing without its lease.

use std::time::Duration;

use host::Host;
use host::api::admin_client::AdminClient;
use host::api::drain::{Options, RebootDrain};
use host::api::read::Reader;
use host::api::{lease, paths};
use host::fake::{Fake, FakePod};
use model::upgrade::{ASSIGNMENT, Assignment, Done, REPORT, Report, Task};
use node::rollout::coordinator::{Coordinator, Progress};
use serde_json::{Value, json};

use crate::support::spec;
use crate::upgrade::{administrator, node, upgrade_spec};

const BOOT: &str = "Patch /api/v1/nodes/cp2";

/// The conductor of a cluster in which cp2 is drained, with these pods and volumes on it.
pub fn draining(pods: &[Value], volumes: &[&str]) -> Fake {
    let host = node("cp1");
    host.cluster_is_up.set(true);
    let since = host.wall_clock();
    let assignment = Assignment::new("a", 1, Task::Drain, since).signed("cp2", administrator()).unwrap();
    let report = Report { plan: "a".into(), attempt: 1, done: Done::Kubeadm, failed: None, check: None };
    let drained = json!({
        "metadata": {
            "name": "cp2",
            "uid": "cp2",
            "labels": { "node-role.kubernetes.io/control-plane": "" },
            "annotations": { ASSIGNMENT: json!(assignment).to_string(), REPORT: json!(report).to_string() },
        },
        "status": {
            "addresses": [{ "type": "InternalIP", "address": "10.0.0.12" }],
            "conditions": [{ "type": "Ready", "status": "True" }],
            "volumesAttached": volumes.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
        },
    });
    host.cluster.borrow_mut().upgrade = Some(crate::upgrade::stored(&upgrade_spec()));
    host.cluster.borrow_mut().answers.extend([
        ("/api/v1/nodes".into(), json!({ "items": [drained] })),
        ("/api/v1/pods?fieldSelector=spec.nodeName%3Dcp2".into(), json!({ "items": pods })),
    ]);
    host
}

fn pod(name: &str, owner: &str, priority: i32) -> Value {
    json!({
        "metadata": { "name": name, "namespace": "shop", "uid": name, "ownerReferences": [{ "kind": owner, "name": name, "controller": true }] },
        "spec": { "priority": priority, "volumes": [{ "persistentVolumeClaim": {} }, { "emptyDir": {} }] },
    })
}

/// The effects of one step; the machine is frozen for a minute in the one with this number.
pub fn step(host: &Fake, frozen_at: Option<usize>) -> Vec<String> {
    let spec = spec("cp1@v1.36.3");
    let role = spec.control_plane().expect("a control plane");
    let client = AdminClient::own_first(host, &spec, role).expect("a client");
    let lock = lease::acquire(&client, lease::UPGRADE, "cp1", 60, &mut |_| {}).expect("nobody holds it");
    host.log.take();
    host.frozen_at.set(frozen_at.map(|n| host.effects() + n));
    let ended = Coordinator { host, spec: &spec, role }.step(&client, &lock, &mut Progress::default());
    assert!(frozen_at.is_some() || ended.is_ok(), "{:?}", ended.err());
    host.log.take()
}

#[test]
fn node_that_gets_the_lease_after_the_rollout_has_ended_changes_nothing() {
    for phase in [model::upgrade::Phase::Done, model::upgrade::Phase::Stopped] {
        let (host, spec) = (draining(&[], &[]), spec("cp1@v1.36.3"));
        let client = AdminClient::own_first(&host, &spec, spec.control_plane().unwrap()).unwrap();
        host::api::upgrade::update(&client, &host::api::upgrade::set_status(phase, "")).unwrap();
        assert_eq!(step(&host, None), [""; 0]);
    }
}

#[test]
fn what_serves_other_pods_leaves_after_them() {
    let pods = [pod("storage", "ReplicaSet", 1000), pod("web", "ReplicaSet", 0), pod("db", "StatefulSet", 0)];
    let effects = step(&draining(&pods, &[]), None);
    let evicted = effects.iter().filter_map(|line| line.strip_suffix("/eviction")?.rsplit('/').next());
    assert_eq!(evicted.collect::<Vec<_>>(), ["web", "db"]);
}

#[test]
fn proxies_leave_a_control_plane_node_while_its_pods_terminate() {
    let host = draining(&[pod("web", "ReplicaSet", 0)], &[]);
    let changes_endpoints = |line: &String| line.contains("kube-public/configmaps");
    let effects = step(&host, None);
    assert!(effects.iter().any(changes_endpoints) && !effects.contains(&BOOT.to_owned()), "{effects:?}");
    let effects = step(&host, None);
    assert!(!effects.iter().any(changes_endpoints), "the mark stays: {effects:?}");
}

#[test]
fn last_pod_of_a_deployment_stays_while_another_one_starts() {
    let of_dns = |name: &str, kind: &str, status: &str| {
        let mut pod = pod(name, "ReplicaSet", 0);
        pod["metadata"]["ownerReferences"][0]["name"] = "dns-1".into();
        pod["metadata"]["labels"] = json!({ "pod-template-hash": "1" });
        pod["spec"]["nodeName"] = if name == "here" { "cp2" } else { "cp3" }.into();
        pod["status"] = json!({ "conditions": [{ "type": kind, "status": status }] });
        pod
    };
    let (here, ready) = (of_dns("here", "Ready", "True"), of_dns("other", "Ready", "True"));
    let mut ending = ready.clone();
    ending["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
    let (starting, homeless) = (of_dns("other", "Ready", "False"), of_dns("other", "PodScheduled", "False"));
    let deployment = json!({ "metadata": { "name": "dns", "namespace": "shop", "uid": "dns" }, "spec": { "replicas": 2 } });
    for (other, leaves) in [(ready, true), (ending, false), (starting, false), (homeless, true)] {
        let host = draining(std::slice::from_ref(&here), &[]);
        host.cluster.borrow_mut().answers.extend([
            ("/api/v1/namespaces/shop/pods".into(), json!({ "items": [here, other] })),
            ("/apis/apps/v1/namespaces/shop/deployments".into(), json!({ "items": [deployment] })),
        ]);
        assert_eq!(step(&host, None).iter().any(|line| line.ends_with("/here/eviction")), leaves, "{other}");
    }
}

#[test]
fn pod_without_a_controller_stays_on_a_node_that_reboots_even_in_a_forced_drain() {
    let mut bare = live_pod("bare", 0);
    bare.object["metadata"]["ownerReferences"] = json!([]);
    for forced in [&[][..], &["cp2".to_owned()]] {
        let host = with_live_pods(vec![bare.clone(), live_pod("web", 0)], &["of-bare"]);
        let mut upgrade_spec = upgrade_spec();
        upgrade_spec.plan.force_drain.extend(forced.iter().cloned());
        host.cluster.borrow_mut().upgrade = Some(crate::upgrade::stored(&upgrade_spec));
        assert_eq!(seconds_until_reboot(&host, || {}), Ok(20));
        let evicted = Vec::from_iter(host.cluster.borrow().pods.iter().map(|it| it.evicted_at.is_some()));
        assert_eq!(evicted, [false, true]);
    }
}

#[test]
fn pod_without_a_controller_is_evicted_before_its_node_is_removed() {
    let mut bare = live_pod("bare", 0);
    bare.object["metadata"]["ownerReferences"] = json!([]);
    let (host, spec) = (with_live_pods(vec![bare], &[]), spec("cp1@v1.36.3"));
    let client = AdminClient::own_first(&host, &spec, spec.control_plane().unwrap()).unwrap();
    let mut drain = RebootDrain::default();
    drain.is_removal = true;
    let options = Options { max_stall: Duration::from_secs(60), force: false };
    let pending = drain.advance(&host, &client, &client.nodes().unwrap()[0], options).unwrap();
    assert_eq!(pending, ["pod shop/bare is terminating"]);
    assert!(host.cluster.borrow().pods[0].evicted_at.is_some());
}

#[test]
fn a_conductor_goes_on_after_more_days_than_its_certificate_lasts() {
    let (message, ended) = std::sync::mpsc::channel();
    // One that does not go on never returns.
    std::thread::spawn(move || {
        let (host, spec) = (not_ready(), spec("cp1@v1.36.3"));
        let before = host.wall_clock() - host.now().as_secs() - 7 * 24 * 3600;
        host.wrong_clock.set(Some((before, host.now() + Duration::from_secs(60))));
        Coordinator { host: &host, spec: &spec, role: spec.control_plane().expect("one") }.run();
        message.send(host.cluster.borrow().upgrade.clone().expect("it stays")["said"].clone())
    });
    let message = ended.recv_timeout(Duration::from_secs(120)).expect("it comes to an end");
    assert_eq!(
        message,
        "health checks blocked the upgrade of the next node for 30 minutes: cp2 is not ready"
    );
}

#[test]
fn a_node_starts_again_when_only_the_volumes_of_pods_that_stay_are_attached() {
    let boots = |pods: &[Value], volumes| boots(&draining(pods, volumes));
    let staying = [pod("logs", "DaemonSet", 0)];
    assert!(boots(&[], &[]) && boots(&staying, &["of-logs"]));
    assert!(!boots(&[], &["of-db"]) && !boots(&staying, &["of-logs", "of-db"]));
}

fn boots(host: &Fake) -> bool {
    step(host, None).contains(&BOOT.to_owned())
}

#[test]
fn a_drained_control_plane_is_not_restarted_while_etcd_is_not_whole() {
    let host = draining(&[], &[]);
    host.cluster.borrow_mut().members.push(("cp4".into(), "https://10.0.0.14:2380".into()));
    host.cluster.borrow_mut().learner = Some("https://10.0.0.14:2380".into());
    assert!(!boots(&host));
    host.cluster.borrow_mut().learner = None;
    assert!(boots(&host));
}

/// The conductor of a cluster in which cp2 would be next, and is not Ready.
fn not_ready() -> Fake {
    let host = draining(&[], &[]);
    if let Some(nodes) = host.cluster.borrow_mut().answers.get_mut("/api/v1/nodes") {
        nodes["items"][0]["metadata"]["annotations"][ASSIGNMENT] = "".into();
        nodes["items"][0]["status"]["conditions"][0]["status"] = "False".into();
    }
    host
}

#[test]
fn an_upgrade_stops_when_no_node_could_begin_for_half_an_hour() {
    let host = not_ready();
    let after = |minutes: u64| {
        host.sleep(Duration::from_secs(minutes * 60));
        step(&host, None);
        let data = host.cluster.borrow().upgrade.clone().expect("it stays");
        format!("{} {}", data["phase"], data["said"])
    };
    assert_eq!([after(0), after(29)], ["\"running\" cp2 is not ready"; 2]);
    assert_eq!(
        after(2),
        "\"stopped\" health checks blocked the upgrade of the next node for 30 minutes: cp2 is not ready"
    );
}

#[test]
fn no_drain_begins_while_nothing_would_replace_its_pods() {
    for (name, silent) in
        ["kube-controller-manager", "kube-scheduler"].into_iter().flat_map(|it| [(it, 0), (it, 60)])
    {
        let (host, spec) = (draining(&[], &[]), spec("cp1@v1.36.3"));
        if let Some(nodes) = host.cluster.borrow_mut().answers.get_mut("/api/v1/nodes") {
            nodes["items"][0]["metadata"]["annotations"][ASSIGNMENT] = "".into();
        }
        let client = AdminClient::new(&host, &spec, spec.control_plane().expect("one")).expect("a client");
        lease::acquire(&client, name, "cp3", 60, &mut |_| {}).expect("nobody holds it");
        host.sleep(Duration::from_secs(silent));
        let has_turn = step(&host, None).iter().any(|line| line.ends_with("/nodes/cp2"));
        assert_eq!(has_turn, silent == 0, "{name}");
    }
}

#[test]
fn a_renewal_or_a_join_that_is_under_way_is_waited_for_and_one_that_died_is_not() {
    for name in [lease::CONTROL_PLANE, lease::ETCD_JOIN] {
        let (host, spec) = (draining(&[], &[]), spec("cp1@v1.36.3"));
        let client = AdminClient::new(&host, &spec, spec.control_plane().expect("one")).expect("a client");
        lease::acquire(&client, name, "cp3", 60, &mut |_| {}).expect("nobody holds it");
        assert!(!boots(&host));
        host.sleep(Duration::from_secs(90));
        assert!(boots(&host));
    }
}

/// Another one conducts by then, and may have given the next control plane its turn.
#[test]
fn a_conductor_that_was_frozen_for_longer_than_its_lease_changes_nothing() {
    for pods in [vec![], vec![pod("web", "ReplicaSet", 0), pod("db", "StatefulSet", 0)]] {
        let host = draining(&pods, &[]);
        let all = step(&host.clone(), None);
        assert!(all.iter().any(|line| line == BOOT || line.ends_with("/eviction")), "{all:?}");
        for n in 1..=all.len() {
            let effects = step(&host.clone(), Some(n));
            assert_eq!(effects.last().map(String::as_str), Some("frozen"), "{effects:?}");
        }
    }
}

/// A cluster in which cp2 is being drained, and whose pods react to evictions.
fn with_live_pods(pods: Vec<FakePod>, volumes: &[&str]) -> Fake {
    let host = draining(&[], volumes);
    host.cluster.borrow_mut().answers.remove(&paths::pods_on("cp2"));
    host.cluster.borrow_mut().pods = pods;
    host
}

fn live_pod(name: &str, priority: i32) -> FakePod {
    let mut object = pod(name, "ReplicaSet", priority);
    object["spec"]["nodeName"] = "cp2".into();
    FakePod { object, ..FakePod::default() }
}

/// Runs one coordinator, and calls `between_polls` after each poll. Returns the seconds until cp2 is told to reboot,
/// or the message with which the upgrade stopped.
fn seconds_until_reboot(host: &Fake, between_polls: impl Fn()) -> Result<u64, String> {
    let spec = spec("cp1@v1.36.3");
    let role = spec.control_plane().unwrap();
    let client = AdminClient::own_first(host, &spec, role).unwrap();
    let lock = lease::acquire(&client, lease::UPGRADE, "cp1", 60, &mut |_| {}).unwrap();
    let (start, mut drains) = (host.now(), Progress::default());
    for _ in 0..2000 {
        let polled_at = host.now();
        let result = Coordinator { host, spec: &spec, role }.step(&client, &lock, &mut drains);
        if matches!(result, Ok(Some(_))) {
            return Err(upgrade_data(host, "said"));
        }
        if host.log.take().contains(&BOOT.to_owned()) {
            return Ok((polled_at - start).as_secs());
        }
        between_polls();
        lock.keep().unwrap();
        host.sleep(Duration::from_secs(2));
    }
    panic!("the coordinator neither rebooted cp2 nor stopped: {}", upgrade_data(host, "said"))
}

pub fn upgrade_data(host: &Fake, key: &str) -> String {
    host.cluster.borrow().upgrade.as_ref().unwrap().get(key).cloned().unwrap_or_default()
}

#[test]
fn drain_ignores_a_replacement_pod_that_tolerates_the_cordon() {
    let host =
        with_live_pods(vec![FakePod { is_replaced: true, ..live_pod("operator", 0) }], &["its-volume"]);
    assert_eq!(seconds_until_reboot(&host, || {}), Ok(20));
}

/// The budget of the low-priority pod allows an eviction only after the high-priority pod has moved.
#[test]
fn stalled_drain_stops_evicting_by_priority() {
    let blocked = FakePod { protected_until: Duration::MAX, ..live_pod("web", 0) };
    let host = with_live_pods(vec![blocked, live_pod("db", 1000)], &[]);
    let follow_db = || {
        let pods = &mut host.cluster.borrow_mut().pods;
        pods[0].protected_until = pods[1].evicted_at.unwrap_or(Duration::MAX);
    };
    let seconds = seconds_until_reboot(&host, follow_db).unwrap();
    assert!((120..180).contains(&seconds), "{seconds}");
}

#[test]
fn drain_stops_waiting_for_a_volume_that_never_detaches() {
    assert_eq!(seconds_until_reboot(&with_live_pods(vec![], &["stuck"]), || {}), Ok(120));
}

#[test]
fn only_a_forced_drain_gets_past_a_budget_or_a_finalizer() {
    let mut stuck = live_pod("stuck", 0);
    stuck.object["metadata"]["deletionTimestamp"] = "2020-01-01T00:00:00Z".into();
    let host =
        with_live_pods(vec![FakePod { protected_until: Duration::MAX, ..live_pod("db", 0) }, stuck], &[]);
    let forced = host.clone();
    let why = seconds_until_reboot(&host, || {}).unwrap_err();
    assert!(why.starts_with("cp2: drain timed out after 15 minutes: cannot evict shop/db"), "{why}");

    let mut upgrade_spec = upgrade_spec();
    upgrade_spec.plan.force_drain.insert("cp2".into());
    forced.cluster.borrow_mut().upgrade = Some(crate::upgrade::stored(&upgrade_spec));
    assert_eq!(seconds_until_reboot(&forced, || {}), Ok(20), "db keeps its grace period");
}

#[test]
fn rejected_node_update_appears_in_the_status_and_eventually_stops_the_upgrade() {
    let host = draining(&[], &[]);
    host.cluster.borrow_mut().rejects_node_changes = true;
    let (spec, start) = (spec("cp1@v1.36.3"), host.now());
    let role = spec.control_plane().unwrap();
    let client = AdminClient::own_first(&host, &spec, role).unwrap();
    let lock = lease::acquire(&client, lease::UPGRADE, "cp1", 60, &mut |_| {}).unwrap();
    while (Coordinator { host: &host, spec: &spec, role })
        .step(&client, &lock, &mut Progress::default())
        .is_err()
    {
        let message = upgrade_data(&host, "said");
        assert!(
            message.starts_with("retrying after an error: ") && message.contains("nodes/cp2"),
            "{message}"
        );
        assert!(host.now() - start < Duration::from_secs(32 * 60), "the upgrade did not stop");
        lock.keep().unwrap();
        host.sleep(Duration::from_secs(5));
    }
    assert_eq!(upgrade_data(&host, "phase"), "\"stopped\"");
    assert!(upgrade_data(&host, "said").starts_with("the coordinator kept failing for 30 minutes: "));
    assert!(host.now() - start > Duration::from_secs(30 * 60));
}

#[test]
fn rollback_assigns_tasks_while_a_webhook_rejects_node_updates() {
    let (host, mut rollback) = (draining(&[], &[]), upgrade_spec());
    rollback.plan.work = crate::upgrade::rollback_to(crate::upgrade::NEW, "v1.36.3");
    host.cluster.borrow_mut().upgrade = Some(crate::upgrade::stored(&rollback));
    host.cluster.borrow_mut().rejects_node_changes = true;
    assert!(step(&host, None).contains(&format!("{BOOT}/status")));
}
