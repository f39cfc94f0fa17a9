//! A PodDisruptionBudget of the API.

use serde::Deserialize;

use super::{Metadata, Phase, Pod, Selector};

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct PodDisruptionBudget {
    pub metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    /// An empty selector matches every pod of the namespace, and a missing one matches none.
    selector: Option<Selector>,
    unhealthy_pod_eviction_policy: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub disruptions_allowed: usize,
    pub expected_pods: usize,
    pub current_healthy: usize,
    pub desired_healthy: usize,
}

impl PodDisruptionBudget {
    pub fn selects(&self, pod: &Pod) -> bool {
        self.metadata.namespace == pod.metadata.namespace
            && self.spec.selector.as_ref().is_some_and(|it| it.matches(&pod.metadata.labels))
    }

    /// Whether the pod's eviction needs an allowed disruption (Kubernetes, pkg/registry/core/pod/storage/eviction.go).
    pub fn protects(&self, pod: &Pod) -> bool {
        let Status { current_healthy, desired_healthy, .. } = self.status;
        let releases_unready = self.spec.unhealthy_pod_eviction_policy == "AlwaysAllow"
            || (current_healthy >= desired_healthy && desired_healthy > 0);
        self.selects(pod)
            && pod.status.phase != Phase::Pending
            && !pod.is_terminating()
            && (pod.is_ready() || !releases_unready)
    }
}
