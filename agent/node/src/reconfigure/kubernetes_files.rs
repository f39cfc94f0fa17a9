//! Compares the files that kubeadm wrote with those that it would write for a configuration.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::outdated::{Content, Effect, Outdated};
use crate::system::config::cluster_objects::is_managed_volume;
use crate::system::config::preview::{Preview, differing_kubelet_fields};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::kubeadm_files::components_of;
use host::error::StepError;
use host::{Host, date, read_text};
use model::config::change::{Class, differing};
use model::config::keys::flatten;
use model::config::rules::of_kubelet_field;
use model::paths::{KUBEADM_FLAGS, KUBELET_CONFIG, MANIFESTS, PKI};
use model::role::components::Component;
use model::role::{ControlPlaneRole, Kubernetes, NodeSpec};
use model::text::yaml;
use model::{pki, render};

const CONTAINER: &str = "/spec/containers/0";
/// The kubelet flags that kubeadm sets depending on its version.
const KUBEADM_KUBELET_FLAGS: [&str; 3] =
    ["--container-runtime-endpoint", "--hostname-override", "--pod-infra-container-image"];
/// The kubelet reads these flags when it registers its Node, so a change needs no restart.
const REGISTRATION_FLAGS: [&str; 2] = ["--node-labels", "--register-with-taints"];

/// Returns the outdated files, and adds a note for each manual edit that is kept.
pub fn outdated(
    host: &dyn Host,
    spec: &NodeSpec,
    facts: &Facts,
    notes: &mut Vec<String>,
) -> Result<Vec<Outdated>, StepError> {
    let Some(kubernetes) = spec.kubernetes() else { return Ok(Vec::new()) };
    let preview = Preview::generate(host, spec, kubernetes, &environment(spec, kubernetes, facts))?;
    let mut found = Vec::new();
    let mut check = |path: &str,
                     update: &mut dyn FnMut(&str) -> Result<Update, StepError>|
     -> Result<(), StepError> {
        let current = Content::read(host, path)?.unwrap_or_else(|| Content::new("", 0o600));
        let Update { text, mut fields, mut effect } = update(current.text.expose())?;
        let mode = if path == KUBELET_CONFIG && kubernetes.host.file_modes { 0o600 } else { current.mode };
        if mode != current.mode && fields.is_empty() {
            (fields, effect) = (vec!["the file mode".into()], Effect::None);
        }
        if !fields.is_empty() {
            found.push(Outdated {
                path: path.into(),
                content: Some(Content::new(text, mode)),
                effect,
                fields,
            });
        }
        Ok(())
    };
    check(KUBELET_CONFIG, &mut |current| {
        let text = preview.kubelet(current)?;
        let fields = differing_kubelet_fields(current, &text);
        let class = fields.iter().map(|field| of_kubelet_field(field)).max().unwrap_or_default();
        Ok(Update { text, fields, effect: Effect::Kubelet(class) })
    })?;
    check(KUBEADM_FLAGS, &mut |current| Ok(kubelet_flags(current, spec, kubernetes)))?;
    for name in components_of(spec) {
        check(&format!("{MANIFESTS}/{name}.yaml"), &mut |current| {
            manifest(name, current, preview.manifest(name)?, notes)
        })?;
    }
    if let Some(role) = spec.control_plane() {
        check(&format!("{PKI}/apiserver.crt"), &mut |current| certificate(host, current, spec, role))?;
    }
    Ok(found)
}

/// The wanted text of a file, and the fields in which the current text differs.
struct Update {
    text: String,
    fields: Vec<String>,
    effect: Effect,
}

/// Returns the values of each flag. A flag may be repeated.
fn by_flag<'w>(words: impl IntoIterator<Item = &'w str>) -> BTreeMap<&'w str, Vec<&'w str>> {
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

fn kubelet_flags(current: &str, spec: &NodeSpec, kubernetes: &Kubernetes) -> Update {
    const VARIABLE: &str = "KUBELET_KUBEADM_ARGS=";
    let [labels_flag, taints_flag] = REGISTRATION_FLAGS;
    let words =
        Vec::from_iter(current.trim().trim_start_matches(VARIABLE).trim_matches('"').split_whitespace());
    let kept = words.iter().filter(|word| KUBEADM_KUBELET_FLAGS.iter().any(|flag| word.starts_with(flag)));
    let mut wanted: Vec<String> = kept.map(|word| (*word).to_owned()).collect();
    let labels = kubernetes.node.labels.iter().map(|(key, value)| format!("{key}={value}"));
    // kubeadm taints a control plane node through the API.
    let taints = kubernetes.node.taints.iter().flatten().filter(|_| spec.control_plane().is_none());
    let lists = [
        ("--node-ip", vec![spec.node_ips()]),
        (
            "--cloud-provider",
            Vec::from_iter(kubernetes.host.external_cloud_provider.then(|| "external".into())),
        ),
        (labels_flag, labels.collect()),
        (taints_flag, taints.map(ToString::to_string).collect()),
    ];
    wanted.extend(
        lists
            .iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(flag, list)| format!("{flag}={}", list.join(","))),
    );
    let (old, new) = (by_flag(words), by_flag(wanted.iter().map(String::as_str)));
    let fields: Vec<String> = differing(&old, &new).map(|(flag, ..)| (*flag).to_owned()).collect();
    let needs_restart = fields.iter().any(|flag| !REGISTRATION_FLAGS.contains(&flag.as_str()));
    let effect = if needs_restart { Effect::Kubelet(Class::Restart) } else { Effect::None };
    Update { text: format!("{VARIABLE}\"{}\"\n", wanted.join(" ")), fields, effect }
}

fn manifest(
    name: &'static str,
    current: &str,
    generated: &str,
    notes: &mut Vec<String>,
) -> Result<Update, StepError> {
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
    Ok(Update { text: render::document_of(wanted), fields, effect: Effect::Component(name) })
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

/// The API server reloads a changed certificate. The key stays, so that the two files match at every moment.
fn certificate(
    host: &dyn Host,
    current: &str,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<Update, StepError> {
    let wanted = render::api_server_names(spec, role);
    let names = pki::alternative_names(current).unwrap_or_default();
    let fields: Vec<String> =
        names.symmetric_difference(&wanted.iter().cloned().collect()).cloned().collect();
    let mut text = String::new();
    if !fields.is_empty() {
        let key = read_text(host, format!("{PKI}/apiserver.key"))?.unwrap_or_default();
        let issued = pki::api_server(&spec.authority(role), &key, &wanted, date(host)).map_err(|error| {
            StepError::permanent(
                format!("cannot issue the API server's certificate: {error}"),
                "run `kindling node restart kindling NODE`, which repairs damaged keys",
            )
        });
        text = issued?.to_string();
    }
    Ok(Update { text, fields, effect: Effect::None })
}
