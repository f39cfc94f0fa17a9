//! Whether the pods of cluster DNS stand on one machine, whose death would take all names with it.
//!
//! kubeadm's Deployment asks the scheduler for different machines (a preferred anti-affinity on the host name), but the
//! scheduler places both pods when there is one machine only, and moves no pod later.

use std::collections::BTreeSet;

use super::Answers;
use super::taints::hindered;
use crate::api::objects::{Node, Pod, Taint};
use model::image::VERSION_LABEL;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Spread {
    /// There is nothing to do; the text says where the pods are, or why they stay.
    Settled(String),
    /// All pods are on one machine, and none of them can be evicted yet; the text says why.
    Settling(String),
    /// All pods run on one machine, and this pod can go to another one.
    Together { node: String, pod: String, uid: String },
}

pub fn spread(answers: &Answers, nodes: &[Node]) -> Spread {
    let settled = |why: &str| Spread::Settled(why.to_owned());
    let placed: Vec<&Pod> = answers.pods().filter(|pod| pod.node().is_some()).collect();
    let at: BTreeSet<&str> = placed.iter().filter_map(|pod| pod.node()).collect();
    let (Some(first), Some(node)) = (placed.first(), at.first()) else {
        return settled("CoreDNS has no pods yet");
    };
    // The scheduler places the next pod on another node.
    if at.len() > 1 || placed.len() < 2 {
        return settled(&format!("CoreDNS runs on {}", at.into_iter().collect::<Vec<_>>().join(", ")));
    }
    if is_pinned(first) {
        return settled("the CoreDNS Deployment has custom scheduling constraints");
    }
    let others = nodes.iter().filter(|other| other.name() != *node && is_open(other));
    let taking: Vec<&Node> = others.filter(|other| hindered(other, first).all(is_passing)).collect();
    if taking.is_empty() {
        return settled(&format!("CoreDNS runs on {node}: no other node can schedule its pods"));
    }
    // At this moment the scheduler would place the next pod here again.
    if taking.iter().all(|other| hindered(other, first).next().is_some()) {
        return Spread::Settling(format!(
            "CoreDNS runs only on {node}, and no other node can schedule its pods yet"
        ));
    }
    let ready = placed.iter().filter(|pod| pod.fault().is_none()).count();
    if ready < placed.len() || (placed.len() as u64) < answers.wanted() {
        return Spread::Settling(format!("CoreDNS runs only on {node}, and not all of its pods are ready"));
    }
    // All control plane nodes choose the same pod.
    let newest = placed.iter().max_by_key(|pod| (pod.metadata.creation_timestamp, pod.name()));
    let newest = newest.expect("at least two pods are scheduled");
    Spread::Together {
        node: (*node).to_owned(),
        pod: newest.name().to_owned(),
        uid: newest.metadata.uid.clone(),
    }
}

/// Whether the operator changed where the pods may run: the scheduler could put the next one there again.
fn is_pinned(pod: &Pod) -> bool {
    let affinity = &pod.spec.affinity;
    affinity.node_affinity.is_some()
        || affinity.pod_anti_affinity.is_none()
        || pod.spec.node_selector.keys().any(|label| label != "kubernetes.io/os")
}

fn is_open(node: &Node) -> bool {
    (node.is_ready() || is_joining(node)) && !node.spec.unschedulable
}

/// Whether the node has registered, but has never been Ready. Its agent sets the image label after that.
fn is_joining(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.key == "node.kubernetes.io/not-ready")
        && !node.metadata.labels.contains_key(VERSION_LABEL)
}

/// Whether the node lifecycle controller removes the taint by itself soon after the Node is Ready and uncordoned.
fn is_passing(taint: &Taint) -> bool {
    ["not-ready", "unreachable", "network-unavailable", "unschedulable"]
        .iter()
        .any(|name| taint.key.strip_prefix("node.kubernetes.io/") == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn of<T: DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).expect("an object as the API has it")
    }

    fn pod(name: &str, node: Option<&str>, ready: bool) -> Value {
        json!({
            "metadata": { "name": name, "uid": format!("uid-{name}"), "creationTimestamp": "2026-11-29T10:00:00Z" },
            "spec": {
                "nodeName": node,
                "nodeSelector": { "kubernetes.io/os": "linux" },
                "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [] } },
                "tolerations": [
                    { "key": "CriticalAddonsOnly", "operator": "Exists" },
                    { "key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule" },
                ],
            },
            "status": { "phase": if ready { "Running" } else { "Pending" },
                "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }] },
        })
    }

    fn node(name: &str, ready: &str, taint: &str) -> Value {
        json!({
            "metadata": { "name": name, "uid": name },
            "spec": { "taints": [{ "key": taint, "effect": "NoSchedule" }] },
            "status": { "conditions": [{ "type": "Ready", "status": ready }] },
        })
    }

    const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

    fn judged(pods: &[Value], nodes: &[Value]) -> Spread {
        let answers = Answers {
            deployment: Some(of(json!({ "spec": { "replicas": 2 } }))),
            pods: of(pods.into()),
            ..Answers::default()
        };
        spread(&answers, &of::<Vec<Node>>(nodes.into()))
    }

    fn stays(spread: Spread) -> String {
        match spread {
            Spread::Settled(why) => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_newest_of_two_on_one_machine_goes_when_another_machine_takes_it() {
        let nodes = [node("cp1", "True", CONTROL_PLANE), node("cp2", "True", CONTROL_PLANE)];
        let (a, mut b) = (pod("a", Some("cp1"), true), pod("b", Some("cp1"), true));
        let goes = |name: &str| Spread::Together {
            node: "cp1".into(),
            pod: name.into(),
            uid: format!("uid-{name}"),
        };
        assert_eq!(judged(&[a.clone(), b.clone()], &nodes), goes("b"));
        assert_eq!(
            judged(&[b.clone(), a.clone()], &nodes),
            goes("b"),
            "every control plane chooses the same"
        );
        b["metadata"]["creationTimestamp"] = "2026-11-29T09:00:00Z".into();
        assert_eq!(judged(&[a, b], &nodes), goes("a"));
    }

    #[test]
    fn nobody_goes_where_nobody_else_takes_it() {
        let pods = [pod("a", Some("cp1"), true), pod("b", Some("cp1"), true)];
        let own = node("cp1", "True", CONTROL_PLANE);
        for other in [node("cp2", "False", CONTROL_PLANE), node("w1", "True", "dedicated")] {
            let why = stays(judged(&pods, &[own.clone(), other]));
            assert_eq!(why, "CoreDNS runs on cp1: no other node can schedule its pods");
        }
        let mut cordoned = node("cp2", "True", CONTROL_PLANE);
        cordoned["spec"]["unschedulable"] = true.into();
        stays(judged(&pods, &[own.clone(), cordoned]));
        stays(judged(&pods, &[own]));
    }

    /// A Node is Ready a moment before the scheduler places anything on it: by then the pod would come back.
    #[test]
    fn a_machine_that_has_just_become_ready_is_waited_for() {
        let pods = [pod("a", Some("cp1"), true), pod("b", Some("cp1"), true)];
        for key in ["node.kubernetes.io/not-ready", "node.kubernetes.io/unschedulable"] {
            let mut fresh = node("cp2", "True", CONTROL_PLANE);
            let taint = json!({ "key": key, "effect": "NoSchedule" });
            fresh["spec"]["taints"].as_array_mut().expect("a list").push(taint);
            let nodes = [node("cp1", "True", CONTROL_PLANE), fresh];
            assert!(matches!(judged(&pods, &nodes), Spread::Settling(_)), "{key}");
        }
    }

    #[test]
    fn nobody_goes_while_the_other_is_not_ready_or_is_on_its_way() {
        let nodes = [node("cp1", "True", CONTROL_PLANE), node("cp2", "True", CONTROL_PLANE)];
        let a = pod("a", Some("cp1"), true);
        assert!(matches!(judged(&[a.clone(), pod("b", Some("cp1"), false)], &nodes), Spread::Settling(_)));
        let mut leaving = pod("b", Some("cp1"), true);
        leaving["metadata"]["deletionTimestamp"] = "2026-11-29T10:00:00Z".into();
        stays(judged(&[a.clone(), leaving.clone()], &nodes));
        stays(judged(&[a.clone(), leaving, pod("c", None, false)], &nodes));
        assert_eq!(stays(judged(&[a, pod("b", Some("cp2"), false)], &nodes)), "CoreDNS runs on cp1, cp2");
    }

    #[test]
    fn a_joining_node_is_waited_for_but_a_node_that_was_ready_before_is_not() {
        let pods = [pod("a", Some("cp1"), true), pod("b", Some("cp1"), true)];
        let own = node("cp1", "True", CONTROL_PLANE);
        let mut worker = node("w1", "False", "node.kubernetes.io/not-ready");
        assert!(matches!(judged(&pods, &[own.clone(), worker.clone()]), Spread::Settling(_)));
        worker["metadata"]["labels"] = json!({ VERSION_LABEL: "1.37.2-1" });
        stays(judged(&pods, &[own, worker]));
    }

    /// A kubelet that evicts a pod for lack of disk leaves it as Failed.
    #[test]
    fn a_pod_that_was_put_out_is_nowhere() {
        let nodes = [node("cp1", "True", CONTROL_PLANE), node("cp2", "True", CONTROL_PLANE)];
        let (a, b) = (pod("a", Some("cp1"), true), pod("b", Some("cp1"), true));
        for place in ["cp1", "cp2"] {
            let mut out = pod("c", Some(place), false);
            out["status"]["phase"] = "Failed".into();
            assert!(
                matches!(judged(&[a.clone(), b.clone(), out], &nodes), Spread::Together { .. }),
                "{place}"
            );
        }
    }

    #[test]
    fn an_operators_own_placement_is_left_alone() {
        let nodes = [node("cp1", "True", CONTROL_PLANE), node("cp2", "True", CONTROL_PLANE)];
        let mut pods = [pod("a", Some("cp1"), true), pod("b", Some("cp1"), true)];
        for pod in &mut pods {
            pod["spec"]["nodeSelector"] = json!({ "kubernetes.io/os": "linux", "zone": "a" });
        }
        assert_eq!(stays(judged(&pods, &nodes)), "the CoreDNS Deployment has custom scheduling constraints");
    }
}
