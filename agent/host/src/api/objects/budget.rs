//! A PodDisruptionBudget of the API.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{Metadata, Pod};

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct PodDisruptionBudget {
    pub metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
struct Spec {
    /// An empty selector matches every pod of the namespace, and a missing one matches none.
    selector: Option<Selector>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Selector {
    match_labels: BTreeMap<String, String>,
    match_expressions: Vec<Requirement>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
struct Requirement {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub disruptions_allowed: i32,
    pub expected_pods: i32,
}

impl PodDisruptionBudget {
    pub fn selects(&self, pod: &Pod) -> bool {
        let is_met = |it: &Requirement| {
            let value = pod.metadata.labels.get(&it.key);
            let is_listed = value.is_some_and(|value| it.values.contains(value));
            match it.operator {
                Operator::In => is_listed,
                Operator::NotIn => !is_listed,
                Operator::Exists => value.is_some(),
                Operator::DoesNotExist => value.is_none(),
            }
        };
        self.metadata.namespace == pod.metadata.namespace
            && self.spec.selector.as_ref().is_some_and(|it| {
                it.match_labels.iter().all(|(key, value)| pod.metadata.is_labelled(key, value))
                    && it.match_expressions.iter().all(is_met)
            })
    }
}
