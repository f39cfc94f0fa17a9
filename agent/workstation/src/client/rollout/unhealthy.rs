//! Finds the pods of DaemonSets and add-ons that are already unhealthy before a rollout, so that they do not block it.

use std::collections::{BTreeMap, BTreeSet};

use host::api::addons::{DEPLOYMENT, WORKLOADS};
use host::api::objects::Pod;
use model::text::output::short_list;
use model::upgrade::ALL_NODES;

/// The maximum number of nodes that the plan lists for one DaemonSet. Every node polls the plan, so it must stay small.
const MAX_NODES: usize = 100;

/// The names of the nodes on which each DaemonSet is unhealthy; see [`model::upgrade::Plan::unhealthy`].
pub type Unhealthy = BTreeMap<String, BTreeSet<String>>;

pub fn find(pods: &[Pod]) -> Unhealthy {
    let mut found = Unhealthy::new();
    for pod in pods.iter().filter(|pod| !pod.is_ready() && pod.metadata.deletion_timestamp.is_none()) {
        if let Some((daemon_set, node)) = pod.daemon_set_full_name().zip(pod.node()) {
            found.entry(daemon_set).or_default().insert(node.to_owned());
        } else if pod.workload().0 == DEPLOYMENT && !pod.is_over() && is_addon(pod) {
            // The pods of a Deployment move during the drains.
            found.extend(pod.unhealthy_key().map(|key| (key, [ALL_NODES.to_owned()].into())));
        }
    }
    for nodes in found.values_mut().filter(|nodes| nodes.len() > MAX_NODES) {
        *nodes = [ALL_NODES.to_owned()].into();
    }
    found
}

fn is_addon(pod: &Pod) -> bool {
    WORKLOADS.iter().any(|it| (it.namespace, (it.kind, it.name)) == (pod.namespace(), pod.workload()))
}

/// Returns a warning for each unhealthy workload.
pub fn describe(unhealthy: &Unhealthy) -> impl Iterator<Item = String> {
    unhealthy.iter().map(|(daemon_set, nodes)| {
        if daemon_set.starts_with("Deployment ") {
            return format!("{daemon_set} is already unhealthy: the health checks will ignore it");
        }
        let nodes = if nodes.contains(ALL_NODES) {
            format!("more than {MAX_NODES} nodes")
        } else {
            short_list(&nodes.iter().cloned().collect::<Vec<_>>())
        };
        format!(
            "DaemonSet {daemon_set} is already unhealthy on {nodes}: the health checks will ignore it there"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn failing_deployment_is_recorded_only_if_it_is_an_addon() {
        let pending = |name: &str| {
            let owner = json!({ "kind": "ReplicaSet", "name": format!("{name}-1"), "controller": true });
            let metadata = json!({ "name": name, "namespace": "kube-system", "uid": name,
                "labels": { "pod-template-hash": "1" }, "ownerReferences": [owner] });
            serde_json::from_value(json!({ "metadata": metadata })).unwrap()
        };
        let found = find(&[pending("metrics-server"), pending("own")]);
        assert_eq!(
            found,
            [("Deployment kube-system/metrics-server".into(), [ALL_NODES.into()].into())].into()
        );
    }
}
