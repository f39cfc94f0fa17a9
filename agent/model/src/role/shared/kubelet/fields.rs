//! The fields of KubeletConfiguration, from `kubelet-fields.txt`.

use std::sync::LazyLock;

use super::kind::Kind;
use crate::role::types::{KubernetesVersion, NEWEST_MINOR};

/// A field, or one within it.
#[derive(Debug, PartialEq)]
pub struct Field {
    /// The dotted path, as in `maxPods`, `tracing.endpoint`, `reservedMemory[].limits`.
    pub path: &'static str,
    /// The first and the last minor version that have the field.
    pub first: u32,
    pub last: u32,
    pub kind: Kind,
    pub gate: Option<Gate>,
}

/// A feature gate without which a field has no effect, or stops the kubelet.
#[derive(Debug, PartialEq)]
pub struct Gate {
    pub name: &'static str,
    /// The first minor version in which the gate is on by default; a future version if it is off in all.
    pub on: u32,
}

static FIELDS: LazyLock<Vec<Field>> = LazyLock::new(|| {
    let lines = include_str!("../../kubelet-fields.txt").lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| parse(line).unwrap_or_else(|| panic!("invalid line in kubelet-fields.txt: {line}")))
        .collect()
});

fn parse(line: &'static str) -> Option<Field> {
    let words: Vec<&str> = line.split(' ').collect();
    let [path, first, last, kind, gate] = words[..] else { return None };
    let gate = match gate.split_once('=') {
        Some((name, on)) => Some(Gate { name, on: on.parse().ok()? }),
        None => None,
    };
    Some(Field { path, first: first.parse().ok()?, last: last.parse().ok()?, kind: Kind::parse(kind)?, gate })
}

/// All fields, in the order of their names.
pub fn fields() -> &'static [Field] {
    &FIELDS
}

impl Field {
    /// The field of KubeletConfiguration itself.
    pub fn top(&self) -> &'static str {
        self.path.split(['.', '[']).next().unwrap_or(self.path)
    }

    pub fn is_in(&self, version: KubernetesVersion) -> bool {
        (self.first..=self.last).contains(&version.minor.min(NEWEST_MINOR))
    }
}

/// The type of the value at a path.
pub enum Known {
    Leaf(&'static Field),
    /// A table with known keys.
    Table,
    /// A list of tables with known keys.
    Tables,
    Unknown,
}

pub fn known(path: &str) -> Known {
    let below =
        |field: &&Field, mark: &str| field.path.strip_prefix(path).is_some_and(|rest| rest.starts_with(mark));
    if let Some(field) = FIELDS.iter().find(|field| field.path == path) {
        Known::Leaf(field)
    } else if FIELDS.iter().any(|field| below(&field, "[].")) {
        Known::Tables
    } else if FIELDS.iter().any(|field| below(&field, ".")) {
        Known::Table
    } else {
        Known::Unknown
    }
}
