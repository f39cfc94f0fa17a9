//! The result of comparing a node with the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::passes::Pass;
use crate::role::types::Taint;

/// What applying a change takes, from the least to the most disruptive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    #[default]
    Reload,
    Restart,
    Drain,
    Reboot,
    NotPossible,
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Reload => "reload",
            Self::Restart => "restart",
            Self::Drain => "drain",
            Self::Reboot => "reboot",
            Self::NotPossible => "not possible",
        })
    }
}

/// Which of a node's servers a change stops.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outage {
    #[default]
    None,
    ApiServer,
    /// The etcd member, and the API server if the node has one.
    Etcd,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// A key of the cluster file, the path of a file on the node, or a Kubernetes object.
    pub key: String,
    pub class: Class,
    #[serde(flatten)]
    pub difference: Difference,
    /// The alternative to a change that is not possible, or a limit of any other change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "kind")]
pub enum Difference {
    /// `null` means that the key is not set.
    Value { from: Value, to: Value },
    /// The values are secret, or too long to show.
    Hidden,
    /// A file or an object does not have the configured content. The values are omitted, because a manual edit may
    /// contain a secret.
    Drift { fields: Vec<String> },
}

impl Change {
    pub fn drift(key: impl Into<String>, class: Class, fields: Vec<String>) -> Self {
        Self { key: key.into(), class, difference: Difference::Drift { fields }, note: None }
    }

    /// Returns the current and the new value, unless they are hidden.
    pub fn values(&self) -> Option<(&Value, &Value)> {
        match &self.difference {
            Difference::Value { from, to } => Some((from, to)),
            _ => None,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        let show = |value: &Value| if value.is_null() { "(not set)".into() } else { value.to_string() };
        match &self.difference {
            Difference::Value { from, to } => write!(f, "{key}: {} -> {}", show(from), show(to)),
            Difference::Hidden => write!(f, "{key}: changed"),
            Difference::Drift { fields } if fields.is_empty() => write!(f, "{key}: differs"),
            Difference::Drift { fields } => write!(f, "{key}: differs in {}", fields.join(", ")),
        }
    }
}

/// A node's response to a [`super::CompareRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub joined: bool,
    pub changes: Vec<Change>,
    /// The most disruptive class among the changes and the actions.
    pub class: Class,
    pub outage: Outage,
    /// What the node would restart or reload.
    pub actions: Vec<String>,
    pub notes: Vec<String>,
    /// The differences in the cluster-wide ConfigMaps, if the request included them.
    pub cluster: Vec<Change>,
    /// The rollouts that must precede this change.
    #[serde(default)]
    pub passes: BTreeSet<Pass>,
    /// The objects, mounts and files that the change would remove.
    #[serde(default)]
    pub removals: Vec<String>,
    /// Whether all nodes may take this change at the same time; see [`crate::upgrade::Apply::concurrent`]. An agent that
    /// cannot read such a plan omits the field.
    #[serde(default)]
    pub concurrent: bool,
}

impl Comparison {
    /// Whether the change only stores manifests or encryption keys on the node. Neither can harm a node: the coordinator
    /// applies the manifests, and [`Pass`] lets API servers with the previous and with the new keys work together.
    pub fn only_stores_data(&self) -> bool {
        let is_data =
            |change: &Change| ["manifests.", "encryption."].iter().any(|it| change.key.starts_with(it));
        self.class == Class::Reload && self.actions.is_empty() && self.changes.iter().all(is_data)
    }
}

/// Returns the entries that differ between two maps, as (key, old value, new value).
pub fn differing<'m, K: Ord, V: PartialEq>(
    old: &'m BTreeMap<K, V>,
    new: &'m BTreeMap<K, V>,
) -> impl Iterator<Item = (&'m K, Option<&'m V>, Option<&'m V>)> {
    let keys: BTreeSet<&K> = old.keys().chain(new.keys()).collect();
    keys.into_iter().map(|key| (key, old.get(key), new.get(key))).filter(|(_, old, new)| old != new)
}

/// The changes to a Node object. Only an administrator can make them, so the rollout coordinator does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeEdit {
    /// `None` removes the label.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, Option<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub add_taints: Vec<Taint>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove_taints: Vec<Taint>,
}

/// The label that gives a Node the control plane role.
pub const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// The taint that kubeadm gives a control plane node by default.
pub const CONTROL_PLANE_TAINT: &str = "node-role.kubernetes.io/control-plane:NoSchedule";

impl NodeEdit {
    /// Returns the edit that `kubeadm init phase mark-control-plane` makes. `taints` replaces the default taint.
    pub fn marking_control_plane(taints: Option<&[Taint]>) -> Self {
        let labels = [CONTROL_PLANE_LABEL, "node.kubernetes.io/exclude-from-external-load-balancers"];
        Self {
            labels: labels.map(|key| (key.to_owned(), Some(String::new()))).into(),
            add_taints: taints
                .map_or_else(|| Vec::from_iter(CONTROL_PLANE_TAINT.parse().ok()), <[_]>::to_vec),
            remove_taints: Vec::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
