//! Selectors of labels and of nodes.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{Node, or_default};

/// An empty selector matches everything.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Selector {
    #[serde(deserialize_with = "or_default")]
    match_labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default")]
    match_expressions: Vec<Requirement>,
}

/// Matches a node that meets any of its terms.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeSelector {
    #[serde(deserialize_with = "or_default")]
    node_selector_terms: Vec<NodeTerm>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct NodeTerm {
    #[serde(deserialize_with = "or_default")]
    match_expressions: Vec<Requirement>,
    /// The only valid field is `metadata.name`.
    #[serde(deserialize_with = "or_default")]
    match_fields: Vec<Requirement>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
struct Requirement {
    key: String,
    operator: Operator,
    #[serde(default, deserialize_with = "or_default")]
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    Gt,
    Lt,
    #[serde(other)]
    Unknown,
}

impl Requirement {
    fn accepts(&self, value: Option<&String>) -> bool {
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        let number = |text: Option<&String>| text?.parse::<i64>().ok();
        let numbers = || number(value).zip(number(self.values.first()));
        match self.operator {
            Operator::In => is_listed,
            Operator::NotIn => !is_listed,
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::Gt => numbers().is_some_and(|(value, limit)| value > limit),
            Operator::Lt => numbers().is_some_and(|(value, limit)| value < limit),
            Operator::Unknown => false,
        }
    }
}

impl Selector {
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.match_expressions.iter().all(|it| it.accepts(labels.get(&it.key)))
    }
}

impl NodeSelector {
    /// An empty term matches no node.
    pub fn matches(&self, node: &Node) -> bool {
        self.node_selector_terms.iter().any(|NodeTerm { match_expressions, match_fields }| {
            match_expressions.len() + match_fields.len() > 0
                && match_expressions.iter().all(|it| it.accepts(node.metadata.labels.get(&it.key)))
                && match_fields.iter().all(|it| it.accepts(Some(&node.metadata.name)))
        })
    }
}
