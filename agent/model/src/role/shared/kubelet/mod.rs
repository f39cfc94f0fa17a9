//! The operator's own settings of the kubelet: fields of KubeletConfiguration by their own names
//! (<https://kubernetes.io/docs/reference/config-api/kubelet-config.v1beta1/>).

mod disk;
mod fields;
mod kind;
mod owned;
mod read;
mod rules;
#[cfg(feature = "schema")]
mod schema;

use serde::Serialize;
use toml::{Table, Value};

use crate::role::types::KubernetesVersion;
use crate::text::input::Section;

pub use disk::Needs;
pub use fields::{Field, Gate, fields};
pub use kind::{Entry, Kind};
pub use owned::refusal;
pub use read::Scope;
pub use rules::{Conflict, judge};
#[cfg(feature = "schema")]
pub use schema::{with_meanings, with_types};

/// Fields of KubeletConfiguration with their values.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(transparent)]
pub struct KubeletSettings(Table);

impl KubeletSettings {
    /// Reads the table `key`. The version is `None` if it could not be read.
    pub fn read(
        s: &mut Section<'_, '_>,
        key: &str,
        scope: Scope,
        version: Option<KubernetesVersion>,
    ) -> Self {
        s.section(key).map_or_else(Self::default, |section| Self(read::settings(section, scope, version)))
    }

    /// Sets a top-level field, unless the operator has set it.
    pub fn set_default(&mut self, field: &str, value: impl Into<Value>) {
        self.0.entry(field).or_insert(value.into());
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// A value by its dotted path.
    pub fn get(&self, path: &str) -> Option<&Value> {
        let mut parts = path.split('.');
        let first = self.0.get(parts.next()?);
        parts.fold(first, |value, part| value?.get(part))
    }

    /// These settings with one node's own over them, as kubeadm's patch merges them (RFC 7386): tables key by key,
    /// any other value is replaced.
    pub fn patched(&self, node: &Self) -> Self {
        let mut settings = self.0.clone();
        merge(&mut settings, &node.0);
        Self(settings)
    }
}

/// Merges tables key by key, and replaces any other value.
pub fn merge(into: &mut Table, from: &Table) {
    for (key, value) in from {
        match (into.get_mut(key), value) {
            (Some(Value::Table(into)), Value::Table(from)) => merge(into, from),
            _ => {
                into.insert(key.clone(), value.clone());
            }
        }
    }
}
