//! Combines a static pod manifest that kubeadm has generated with what must stay of the node's current manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::cluster_objects::is_managed_volume;
use host::error::StepError;
use model::config::change::differing;
use model::config::keys::flatten;
use model::render;
use model::role::components::Component;
use model::text::yaml;

const CONTAINER: &str = "/spec/containers/0";

/// Returns the values of each flag. A flag may be repeated.
pub fn by_flag<'w>(words: impl IntoIterator<Item = &'w str>) -> BTreeMap<&'w str, Vec<&'w str>> {
    let mut flags = BTreeMap::<_, Vec<_>>::new();
    for word in words {
        // A separate word may be a flag's secret value.
        let (name, value) = if word.starts_with('-') {
            word.split_once('=').unwrap_or((word, ""))
        } else {
            ("command", word)
        };
        flags.entry(name).or_default().push(value);
    }
    flags
}

/// Returns the manifest that replaces `current`, and the fields in which the two differ. Adds a note for each manual edit
/// that is kept.
pub fn updated(
    name: &str,
    current: &str,
    generated: &str,
    notes: &mut Vec<String>,
) -> Result<(String, Vec<String>), StepError> {
    let parse = |text: &str| {
        yaml::read::<Value>(text).ok().filter(|pod| pod.pointer(CONTAINER).is_some_and(Value::is_object))
    };
    let mut wanted = parse(generated).ok_or_else(|| {
        StepError::permanent(
            format!("kubeadm generated an invalid manifest for {name}"),
            "report this error to the Kindling project",
        )
    })?;
    let current = parse(current);
    if name == Component::Etcd.name() {
        keep_membership(&mut wanted, current.as_ref());
    }
    let fields = match current {
        None => vec!["the whole manifest".to_owned()],
        Some(current) => {
            let kept = Vec::from_iter(keep_additions(&mut wanted, &current));
            if !kept.is_empty() {
                notes.push(format!(
                    "the manifest of {name} has manually added volumes or variables, which are kept: {}",
                    kept.join(", ")
                ));
            }
            let [old, new] = [current, wanted.clone()].map(manifest_fields);
            differing(&old, &new).map(|(field, ..)| field.clone()).collect()
        }
    };
    Ok((render::document_of(wanted), fields))
}

/// Keeps etcd's image and its initial member list. kubeadm's defaults could downgrade the member, or make a member
/// without data start a second cluster.
fn keep_membership(wanted: &mut Value, current: Option<&Value>) {
    let is_initial = |flag: &&Value| flag.as_str().is_some_and(|flag| flag.starts_with("--initial-cluster"));
    let container = &mut wanted["spec"]["containers"][0];
    let mut command = container["command"].as_array().cloned().unwrap_or_default();
    match current.and_then(|pod| pod.pointer(CONTAINER)) {
        Some(current) => {
            command.retain(|flag| !is_initial(&flag));
            command.extend(current["command"].as_array().into_iter().flatten().filter(is_initial).cloned());
            container["image"] = current["image"].clone();
        }
        None => command.push("--initial-cluster-state=existing".into()),
    }
    container["command"] = command.into();
}

/// Copies the volumes and environment variables that only `current` has, and returns their names. The cluster file
/// cannot specify them, and a flag may depend on them.
fn keep_additions(wanted: &mut Value, current: &Value) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (parent, key) in [("/spec", "volumes"), (CONTAINER, "volumeMounts"), (CONTAINER, "env")] {
        let entries =
            |pod: &Value| pod.pointer(parent).and_then(|it| it[key].as_array()).cloned().unwrap_or_default();
        let (own, mut added) = (entries(wanted), entries(current));
        added.retain(|entry| own.iter().all(|it| it["name"] != entry["name"]));
        added.retain(|entry| !is_managed_volume(entry));
        names.extend(added.iter().filter_map(|entry| entry["name"].as_str().map(str::to_owned)));
        if let Some(parent) = wanted.pointer_mut(parent).filter(|_| !added.is_empty()) {
            parent[key] = [own, added].concat().into();
        }
    }
    names
}

/// Returns the flags and the other fields of a manifest, in a form that does not depend on their order.
fn manifest_fields(mut pod: Value) -> BTreeMap<String, Value> {
    let mut container = pod["spec"]["containers"][0].take();
    let command = container["command"].take();
    let mut fields = flatten(pod);
    fields.extend(flatten(container));
    // kubeadm derives this from `deadlines.kubeadm`, which is no reason to restart a component.
    fields.remove("startupProbe.failureThreshold");
    for list in fields.values_mut().filter_map(Value::as_array_mut) {
        list.sort_by_key(|entry| entry["name"].to_string());
    }
    let flags = by_flag(command.as_array().into_iter().flatten().filter_map(Value::as_str));
    fields.extend(flags.into_iter().map(|(flag, values)| (flag.to_owned(), values.into())));
    fields
}
