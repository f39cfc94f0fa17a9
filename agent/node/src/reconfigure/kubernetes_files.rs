//! Compares the files that kubeadm wrote with those that it would write for a configuration.

use super::outdated::{Content, Effect, Outdated};
use crate::system::config::preview::{Preview, differing_kubelet_fields};
use crate::system::config::static_pod::{self, by_flag};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::kubeadm_files::components_of;
use host::error::StepError;
use host::{Host, date, read_text};
use model::config::change::{Class, differing};
use model::config::rules::of_kubelet_field;
use model::paths::{KUBEADM_FLAGS, KUBELET_CONFIG, MANIFESTS, PKI};
use model::role::{ControlPlaneRole, Kubernetes, NodeSpec};
use model::{pki, render};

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
            let (text, fields) = static_pod::updated(name, current, preview.manifest(name)?, notes)?;
            Ok(Update { text, fields, effect: Effect::Component(name) })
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
