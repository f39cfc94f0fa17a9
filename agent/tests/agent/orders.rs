//! Tests that nodes and the coordinator act only on what an administrator or the image's publisher has signed.

use host::Host;
use host::api::read::Reader;
use host::api::upgrade;
use host::fake::Fake;
use host::kube::KubeError;
use model::order::{MAX_AGE_SECS, Verifier};
use model::paths::{PUBLISHER_KEY, STAGED, UPGRADE_REPORT};
use model::upgrade::{ASSIGNMENT, Assignment, Task};
use serde_json::json;

use crate::coordinator::{draining, step, upgrade_data};
use crate::upgrade::{
    administrator, assign, follow, follow_stored, give, machine_follows, node, report, signer, stored,
    upgrade_spec,
};

fn is_untouched(host: &Fake) -> bool {
    host.armed().is_none() && host.list(STAGED.as_ref()).unwrap().is_empty()
}

#[test]
fn node_ignores_a_forged_or_redirected_assignment() {
    let host = node("w1");
    let boot = || Assignment::new("a", 1, Task::Boot, host.wall_clock());
    let stage = Assignment { task: Task::Stage, ..boot() }.signed("w1", administrator()).unwrap();
    for forged in [
        boot(),
        boot().signed("w1", &signer("system:nodes")).unwrap(),
        boot().signed("w2", administrator()).unwrap(),
        Assignment { task: Task::Boot, ..stage },
    ] {
        assign(&host, &forged);
        assert!(!follow(&host, "w1", &upgrade_spec()) && is_untouched(&host), "{forged:?}");
    }
    give(&host, Task::Boot);
    assert!(follow(&host, "w1", &upgrade_spec()));
}

#[test]
fn node_refuses_a_replayed_assignment() {
    let host = node("w1");
    give(&host, Task::Boot);
    host.sleep(std::time::Duration::from_secs(MAX_AGE_SECS + 1));
    assert!(!follow(&host, "w1", &upgrade_spec()) && is_untouched(&host));
    assert!(report(&host).failed.unwrap().starts_with("the task assignment is dated more than 3 hours"));
}

/// An external etcd node reads the plan from `kube-public`.
#[test]
fn etcd_node_refuses_a_plan_with_another_image_digest() {
    let signed = node("etcd1");
    machine_follows(&signed, "etcd1", upgrade_spec(), Task::Stage);
    assert!(!is_untouched(&signed));
    let genuine = signed.cluster.borrow().upgrade.clone().unwrap();
    let (mut changed, mut unsigned) = (genuine.clone(), genuine.clone());
    changed.insert(
        "plan".into(),
        genuine["plan"].replace(&upgrade_spec().plan.update().unwrap().source.sums, &"0".repeat(64)),
    );
    unsigned.remove("signature");
    for (data, why) in [(changed, "does not match its signature"), (unsigned, "is not signed")] {
        let host = node("etcd1");
        host.cluster_is_up.set(true);
        host.cluster.borrow_mut().upgrade = Some(data);
        assert!(!follow_stored(&host, "etcd1") && is_untouched(&host));
        assert!(host.text(UPGRADE_REPORT).unwrap().contains(why));
    }
}

#[test]
fn node_with_a_publisher_key_refuses_an_unsigned_update() {
    let host = node("w1");
    host.put(PUBLISHER_KEY, "a key");
    give(&host, Task::Stage);
    follow(&host, "w1", &upgrade_spec());
    assert!(report(&host).failed.unwrap().starts_with("the update is not signed") && is_untouched(&host));
}

#[test]
fn coordinator_does_not_drain_a_node_for_a_forged_assignment() {
    let owner = json!({ "kind": "Job", "name": "web", "controller": true });
    let pod =
        json!({ "metadata": { "name": "web", "namespace": "shop", "uid": "1", "ownerReferences": [owner] } });
    let host = draining(&[pod], &[]);
    assert!(step(&host.clone(), None).iter().any(|line| line.ends_with("/eviction")));
    let forged = json!(Assignment::new("a", 1, Task::Drain, host.wall_clock())).to_string();
    let mut cluster = host.cluster.borrow_mut();
    cluster.answers.get_mut("/api/v1/nodes").unwrap()["items"][0]["metadata"]["annotations"][ASSIGNMENT] =
        forged.into();
    drop(cluster);
    assert!(!step(&host, None).iter().any(|line| line.ends_with("/eviction")));
}

#[test]
fn coordinator_stops_at_an_unsigned_plan() {
    let (host, mut stripped) = (draining(&[], &[]), stored(&upgrade_spec()));
    stripped.remove("signature");
    host.cluster.borrow_mut().upgrade = Some(stripped);
    step(&host, None);
    assert_eq!(upgrade_data(&host, "phase"), "\"stopped\"");
}

/// The fixture was recorded on a real cluster, while a harmed node was being reverted.
#[test]
fn stored_plan_of_version_2_and_its_assignment_are_read_whole_and_verified() {
    struct Recorded(String);
    impl Reader for Recorded {
        fn text(&self, _: &str) -> Result<String, KubeError> {
            Ok(self.0.clone())
        }
    }
    let config_map = include_str!("../data/upgrade-plan-2/config-map.json");
    let verifier = Verifier { ca: include_str!("../data/upgrade-plan-2/ca.crt"), now: None };
    let state = upgrade::read(&Recorded(config_map.into())).unwrap().unwrap();
    let plan = &state.upgrade_spec.plan;
    assert_eq!(state.stored_plan.verify(verifier), Ok(()));
    assert!(state.has_network && state.stopping.is_some());
    let stored: serde_json::Value = serde_json::from_str(config_map).unwrap();
    assert_eq!(serde_json::to_string(plan).unwrap(), stored["data"]["plan"]);

    let assignment: Assignment =
        serde_json::from_str(include_str!("../data/upgrade-plan-2/assignment.json")).unwrap();
    assert_eq!((assignment.task, assignment.verify("master1", verifier)), (Task::Revert, Ok(())));

    let newer = Recorded(config_map.replace(r#"{\"version\":2"#, r#"{\"version\":99"#));
    assert!(upgrade::read(&newer).unwrap_err().to_string().ends_with("needs a newer Kindling"));
}
