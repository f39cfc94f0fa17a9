//! Reads a table of KubeletConfiguration's fields.

use toml::{Table, Value};

use super::fields::{Field, Known, fields, known};
use super::kind::{Entry, Kind};
use super::owned;
use crate::role::types::{KubernetesVersion, NEWEST_MINOR};
use crate::text::input::Section;
use crate::text::suggest::{choose, hint};

const PAGE: &str = "https://kubernetes.io/docs/reference/config-api/kubelet-config.v1beta1/";

/// The kubelets that a table applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    Node,
}

pub fn settings(section: Section<'_, '_>, scope: Scope, version: Option<KubernetesVersion>) -> Table {
    if scope == Scope::Cluster && section.has(PROVIDER_ID) {
        section.error(
            PROVIDER_ID,
            "is specific to one node and cannot be set cluster-wide",
            "move this field to the node's `kubelet` table",
        );
    }
    table(section, "", version)
}

const DEFAULT: &str = "correct the value, or remove this key to use the kubelet default";
const PROVIDER_ID: &str = "providerID";

/// Reads a table of fields; `path` is the table's, with a dot at the end.
fn table(mut s: Section<'_, '_>, path: &str, version: Option<KubernetesVersion>) -> Table {
    let mut table_ = Table::new();
    for key in s.keys() {
        let path = format!("{path}{key}");
        let value = match known(&path) {
            Known::Leaf(field) => leaf(&mut s, &key, field, version),
            Known::Table => {
                s.section(&key).map(|inner| Value::Table(table(inner, &format!("{path}."), version)))
            }
            Known::Tables => {
                let items = s.sections(&key).into_iter();
                let items = items.map(|inner| Value::Table(table(inner, &format!("{path}[]."), version)));
                Some(Value::Array(items.collect()))
            }
            Known::Unknown => unknown(&mut s, &key, &path, version),
        };
        if let Some(value) = value {
            table_.insert(key, value);
        }
    }
    table_
}

/// Handles an unknown field. A version newer than the known ones may have it, so the field is then passed on
/// unchanged.
fn unknown(
    s: &mut Section<'_, '_>,
    key: &str,
    path: &str,
    version: Option<KubernetesVersion>,
) -> Option<Value> {
    let value: Option<Value> = s.optional(key, "use a valid TOML value");
    let parent = path.strip_suffix(key).unwrap_or_default();
    let names = fields().iter().filter_map(|field| {
        let rest = field.path.strip_prefix(parent)?;
        rest.split(['.', '[']).next()
    });
    let remedy = format!("{}check the field name against {PAGE}", hint(key, names));
    match version {
        Some(version) if version.minor > NEWEST_MINOR => {
            s.warning(
                key,
                "this version of kindling does not recognize this KubeletConfiguration field",
                remedy,
            );
            value
        }
        _ => {
            s.error(key, "unknown KubeletConfiguration field", remedy);
            None
        }
    }
}

fn leaf(
    s: &mut Section<'_, '_>,
    key: &str,
    field: &Field,
    version: Option<KubernetesVersion>,
) -> Option<Value> {
    if field.kind == Kind::Owned {
        let _: Option<Value> = s.optional(key, "");
        if let Some((message, remedy)) = owned::refusal(field.path) {
            s.error(key, message, remedy);
        }
        return None;
    }
    if let Some(version) = version.filter(|version| !field.is_in(*version)) {
        s.error(
            key,
            format!(
                "this field is supported from v1.{} to v1.{}; kubelet {version} would ignore it",
                field.first, field.last
            ),
            "remove this key",
        );
    }
    if let Kind::Map(entry) = field.kind {
        return s.section(key).map(|inner| Value::Table(entries(inner, entry)));
    }
    let kind = &field.kind;
    let value: Value = s.optional(key, "use a valid TOML value")?;
    if !kind.takes(&value) {
        s.error(key, format!("must be {kind}"), DEFAULT);
        return None;
    }
    Some(value)
}

/// Reads a table whose keys are not fields.
fn entries(mut s: Section<'_, '_>, entry: Entry) -> Table {
    let mut table = Table::new();
    for key in s.keys() {
        let Some(value): Option<Value> = s.optional(&key, "use a valid TOML value") else { continue };
        let known = entry.keys();
        if !known.is_empty() && !known.contains(&key.as_str()) {
            s.error(
                &key,
                "unknown key: the kubelet would exit with an error",
                choose(&key, known.iter().copied()),
            );
        } else if !entry.takes(&value) {
            s.error(&key, format!("must be {}", entry.one()), DEFAULT);
        }
        table.insert(key, value);
    }
    table
}
