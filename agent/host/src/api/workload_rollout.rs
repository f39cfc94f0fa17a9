//! Decides whether a DaemonSet or a Deployment has rolled out its current template.

use super::objects::{Controller, Pod};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    Complete,
    /// The rollout cannot continue until the excused pods are available. All other pods work.
    Held,
    /// The text says what the rollout is waiting for.
    Pending(String),
}

/// `kind` is `DaemonSet` or `Deployment`, and `pods` includes the workload's pods.
///
/// `is_excused` selects the pods that need not become available, such as those of a node that is off. Each of them counts
/// towards a DaemonSet's `maxUnavailable`, so its controller then updates no working pod (`rollingUpdate` in
/// pkg/controller/daemon/update.go).
pub fn progress(
    kind: &str,
    workload: &Controller,
    pods: &[Pod],
    is_excused: impl Fn(&Pod) -> bool,
) -> Progress {
    let Controller { metadata, spec, status } = workload;
    if status.observed_generation < metadata.generation {
        return Progress::Pending("its controller has not seen the change".into());
    }
    let own = pods.iter().filter(|pod| {
        pod.workload() == (kind, metadata.name.as_str()) && pod.metadata.namespace == metadata.namespace
    });
    let (excused, failing): (Vec<&Pod>, Vec<&Pod>) =
        own.filter(|pod| !pod.is_available() && !pod.is_over()).partition(|pod| is_excused(pod));
    if let Some(pod) = failing.iter().find(|pod| !pod.is_terminating()) {
        let place = pod.node().map(|node| format!(" on {node}")).unwrap_or_default();
        return Progress::Pending(format!(
            "its pod{place} is not ready ({})",
            pod.fault().unwrap_or_default()
        ));
    }
    // A Deployment replaces a terminating pod at once, and a DaemonSet only when the pod is gone.
    let excused = excused.iter().filter(|pod| kind == "DaemonSet" || !pod.is_terminating()).count();
    let desired = workload.desired();
    let is_manual = spec.paused || spec.update_strategy.kind == "OnDelete";
    let is_updated = is_manual || status.updated_replicas >= desired.max(status.replicas);
    if status.available_replicas + excused < desired {
        Progress::Pending(format!("{} of {desired} pods are available", status.available_replicas))
    } else if is_updated {
        Progress::Complete
    } else if excused > 0 {
        Progress::Held
    } else if status.updated_replicas < desired {
        Progress::Pending(format!("{} of {desired} pods are updated", status.updated_replicas))
    } else {
        Progress::Pending("a previous pod is still running".into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn pod(node: &str, is_ready: bool) -> Pod {
        let owner =
            json!({ "apiVersion": "apps/v1", "kind": "DaemonSet", "name": "net", "controller": true });
        let ready = json!({ "type": "Ready", "status": if is_ready { "True" } else { "False" } });
        let metadata = json!({ "name": node, "namespace": "a", "uid": node, "ownerReferences": [owner] });
        let status = json!({ "phase": "Running", "conditions": [ready] });
        from_value(json!({ "metadata": metadata, "spec": { "nodeName": node }, "status": status })).unwrap()
    }

    fn of(kind: &str, spec: Value, status: Value, pods: &[Pod]) -> Progress {
        let metadata = json!({ "name": "net", "namespace": "a", "uid": "1", "generation": 2 });
        let workload = from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap();
        progress(kind, &workload, pods, |pod| pod.node() == Some("off"))
    }

    fn daemon_set([observed, updated, available]: [usize; 3], pods: &[Pod]) -> Progress {
        let status = json!({ "observedGeneration": observed, "desiredNumberScheduled": 2, "currentNumberScheduled": 2,
            "updatedNumberScheduled": updated, "numberAvailable": available });
        of("DaemonSet", json!({}), status, pods)
    }

    #[test]
    fn daemon_set_is_complete_only_when_its_new_pods_are_available() {
        let ready = [pod("w1", true), pod("w2", true)];
        assert_eq!(daemon_set([2, 2, 2], &ready), Progress::Complete);
        for counts in [[1, 2, 2], [2, 1, 2], [2, 2, 1]] {
            assert!(matches!(daemon_set(counts, &ready), Progress::Pending(_)), "{counts:?}");
        }
        let failing = daemon_set([2, 2, 2], &[pod("w1", true), pod("w2", false)]);
        assert_eq!(failing, Progress::Pending("its pod on w2 is not ready (Running, not ready)".into()));
    }

    #[test]
    fn excused_pod_holds_a_rollout_but_hides_no_other_failure() {
        assert_eq!(daemon_set([2, 0, 1], &[pod("w1", true), pod("off", false)]), Progress::Held);
        assert_eq!(daemon_set([2, 2, 1], &[pod("w1", true), pod("off", false)]), Progress::Complete);
        assert!(matches!(daemon_set([2, 1, 0], &[pod("off", false)]), Progress::Pending(_)));
    }

    #[test]
    fn deployment_is_not_complete_while_a_previous_pod_serves() {
        let with_pods = |replicas: usize| {
            let status = json!({ "observedGeneration": 2, "replicas": replicas, "updatedReplicas": 1, "availableReplicas": 1 });
            of("Deployment", json!({ "replicas": 1 }), status, &[])
        };
        assert_eq!(with_pods(2), Progress::Pending("a previous pod is still running".into()));
        assert_eq!(with_pods(1), Progress::Complete);
    }
}
