//! Writes the cluster file, and removes the keys that its validation rejects.

use serde_json::Value;

use super::files::Files;
use super::notes::{NEW_CLUSTER, Note, Notes};
use super::{flags, kubelet};
use crate::project::cluster_file::Cluster;
use crate::project::directory::CLUSTER_FILE;
use model::error::{CliError, Exit};
use model::text::input::{Problem, Severity, Source};

/// The keys that come first in their table, in this order.
const FIRST_KEYS: [&str; 9] =
    ["version", "name", "kubernetes", "adopted", "by", "role", "address", "endpoint", "network"];

/// The keys whose values come from the command line.
const OF_COMMAND_LINE: [&str; 4] = ["endpoint", "name", "network", "nodes"];
const FLAG_REMEDY: &str = "the new nodes cannot have this value. Only if the cluster also works with kubeadm's default, \
    change the old nodes to it first. Otherwise, create a new cluster, and move the workloads";
const KUBELET_REMEDY: &str = "a new kubelet would take this value from the ConfigMap kube-system/kubelet-config. Restore kubeadm's default \
    there or remove the field, which changes no running node, and do not run `kubeadm upgrade` on an old node afterwards";

/// Returns `None` if the cluster has been refused.
pub fn validate(table: &mut Value, files: &Files, notes: &mut Notes) -> Result<Option<Cluster>, CliError> {
    let directory = tempfile::tempdir().map_err(|error| {
        CliError::new(
            Exit::Failed,
            format!("cannot create a temporary directory: {error}"),
            "set $TMPDIR to a writable directory",
        )
    })?;
    files.write_public(directory.path())?;
    // A key that is already refused has a placeholder or no value.
    let reported = notes.refused_subjects();
    loop {
        let report = match Cluster::parse(Source::new(directory.path().join(CLUSTER_FILE), text(table))) {
            Ok((cluster, _)) => return Ok(Some(cluster)),
            Err(report) => report,
        };
        let mut has_shrunk = false;
        for Problem { key, message, remedy, .. } in
            report.problems.iter().filter(|it| it.severity == Severity::Error && !it.key.is_empty())
        {
            let is_essential = is_essential(key);
            has_shrunk |= is_essential.is_some() && remove(table, key);
            let remedy = match is_essential {
                Some(false) if key.contains(".labels.") => {
                    "after the node's replacement, set the label again with kubectl"
                }
                Some(false) => "check that the cluster works without this setting",
                // The validation's remedy is for a cluster file, and could stop the existing cluster.
                Some(true) if key.starts_with("kubelet.") => KUBELET_REMEDY,
                Some(true) => FLAG_REMEDY,
                None if key == "kubernetes" => {
                    "upgrade the cluster with kubeadm to a supported version, or use a newer Kindling"
                }
                None if OF_COMMAND_LINE.iter().any(|it| key.starts_with(it)) => {
                    &format!("correct the command line; in a cluster file, the remedy would be: {remedy}")
                }
                None => NEW_CLUSTER,
            };
            if !reported.contains(key) {
                notes.omit_unless(is_essential != Some(false), key, message, remedy);
            }
        }
        if !has_shrunk {
            if !notes.has_refusals() {
                return Err(report.into());
            }
            return Ok(None);
        }
    }
}

/// Returns whether the cluster needs a key to stay safe, or `None` if the cluster file cannot do without it.
fn is_essential(key: &str) -> Option<bool> {
    let (table, rest) = key.split_once('.')?;
    let field = |path: &str| kubelet::is_essential(path.split(['.', '[']).next().unwrap_or(path));
    match table {
        _ if table.ends_with("_args") => Some(flags::is_essential(rest)),
        "kubelet" => Some(field(rest)),
        "nodes" if rest.contains(".labels.") => Some(false),
        "nodes" => rest.split_once(".kubelet.").map(|(_, path)| field(path)),
        _ => None,
    }
}

/// Removes the value at a dotted path, whose keys may contain dots. A list is removed as a whole.
fn remove(value: &mut Value, path: &str) -> bool {
    let Some(fields) = value.as_object_mut() else { return false };
    if fields.remove(path.split('[').next().unwrap_or(path)).is_some() {
        return true;
    }
    fields.iter_mut().any(|(key, value)| {
        path.strip_prefix(key.as_str())
            .and_then(|it| it.strip_prefix('.'))
            .is_some_and(|rest| remove(value, rest))
    })
}

pub fn comment(not_carried_over: &[Note]) -> String {
    let lines = not_carried_over.iter().map(|it| format!("#   {}: {}\n", it.about, it.cause));
    format!(
        "# Written by `kindling adopt`. These settings were not carried over:\n{}",
        String::from_iter(lines)
    )
}

/// Returns the TOML text, with one line for each node. Nulls and empty tables are left out.
pub fn text(table: &Value) -> String {
    let lines = |table: &Value| {
        String::from_iter(sorted(table).into_iter().map(|(key, value)| format!("{}\n", pair(key, value))))
    };
    let (mut head, mut tables, mut nodes) = (String::new(), String::new(), String::new());
    for (key, value) in sorted(table) {
        match value {
            Value::Object(_) => {
                *(if key == "nodes" { &mut nodes } else { &mut tables }) +=
                    &format!("\n[{key}]\n{}", lines(value))
            }
            Value::Array(items) if key == "files" => {
                tables.extend(items.iter().map(|it| format!("\n[[{key}]]\n{}", lines(it))))
            }
            _ => head += &format!("{}\n", pair(key, value)),
        }
    }
    head + &tables + &nodes
}

fn sorted(table: &Value) -> Vec<(&String, &Value)> {
    let is_empty = |value: &Value| value.is_null() || (value.is_object() && sorted(value).is_empty());
    let mut fields =
        Vec::from_iter(table.as_object().into_iter().flatten().filter(|(_, value)| !is_empty(value)));
    fields.sort_by_key(|(key, _)| (FIRST_KEYS.iter().position(|it| it == key).unwrap_or(usize::MAX), *key));
    fields
}

fn pair(key: &str, value: &Value) -> String {
    let is_bare = !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    format!("{} = {}", if is_bare { key.to_owned() } else { inline(&key.into()) }, inline(value))
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => toml::Value::from(text.as_str()).to_string(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(inline)).join(", ")),
        Value::Object(_) => format!(
            "{{ {} }}",
            Vec::from_iter(sorted(value).into_iter().map(|(key, value)| pair(key, value))).join(", ")
        ),
        other => other.to_string(),
    }
}
