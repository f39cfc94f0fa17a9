//! The controllers of pods, and the objects that limit where and whether a pod can be created.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Condition, Metadata, NodeSelector, PodSpec, Quantities, condition, or_default};

/// A DaemonSet, a Deployment or a StatefulSet.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Controller {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: Spec,
    #[serde(default)]
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Spec {
    pub replicas: Option<usize>,
    pub min_ready_seconds: u32,
    pub paused: bool,
    /// The strategy of a Deployment.
    pub strategy: Strategy,
    /// The strategy of a DaemonSet or a StatefulSet.
    pub update_strategy: Strategy,
    pub pod_management_policy: String,
    pub ordinals: Ordinals,
    pub template: Template,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Strategy {
    #[serde(rename = "type")]
    pub kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Ordinals {
    pub start: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Template {
    pub metadata: TemplateMetadata,
    pub spec: PodSpec,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct TemplateMetadata {
    #[serde(deserialize_with = "or_default")]
    pub annotations: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub observed_generation: u64,
    pub desired_number_scheduled: usize,
    /// The number of pods of any template, without those that are terminating.
    #[serde(alias = "currentNumberScheduled")]
    pub replicas: usize,
    /// The number of pods that have the current template.
    #[serde(alias = "updatedNumberScheduled")]
    pub updated_replicas: usize,
    /// The number of pods that have been ready for `minReadySeconds`.
    #[serde(alias = "numberAvailable")]
    pub available_replicas: usize,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<Condition>,
}

impl Controller {
    pub fn desired(&self) -> usize {
        self.spec.replicas.unwrap_or(self.status.desired_number_scheduled)
    }

    /// Whether a ResourceQuota rejects a Deployment's new pod.
    pub fn exceeds_quota(&self) -> bool {
        let failure = condition(&self.status.conditions, "ReplicaFailure");
        failure.and_then(|it| it.message.as_ref()).is_some_and(|it| it.contains("exceeded quota"))
    }
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct ResourceQuota {
    pub metadata: Metadata,
    #[serde(default)]
    spec: QuotaSpec,
    #[serde(default)]
    pub status: QuotaStatus,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct QuotaSpec {
    scopes: Option<IgnoredAny>,
    scope_selector: Option<IgnoredAny>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct QuotaStatus {
    pub hard: Quantities,
    pub used: Quantities,
}

impl ResourceQuota {
    /// Whether the quota applies to only some pods of its namespace.
    pub fn is_scoped(&self) -> bool {
        self.spec.scopes.is_some() || self.spec.scope_selector.is_some()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct PersistentVolume {
    spec: VolumeSpec,
    status: VolumeStatus,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct VolumeSpec {
    claim_ref: ClaimReference,
    node_affinity: VolumeAffinity,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct ClaimReference {
    namespace: String,
    name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct VolumeAffinity {
    required: Option<NodeSelector>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct VolumeStatus {
    phase: String,
}

impl PersistentVolume {
    /// Returns the `NAMESPACE/NAME` of the bound claim, and the nodes that can use it, unless all can.
    pub fn into_constraint(self) -> Option<(String, NodeSelector)> {
        let VolumeSpec { claim_ref: ClaimReference { namespace, name }, node_affinity } = self.spec;
        let nodes = node_affinity.required.filter(|_| self.status.phase == "Bound")?;
        Some((format!("{namespace}/{name}"), nodes))
    }
}
