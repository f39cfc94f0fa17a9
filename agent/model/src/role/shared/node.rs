//! Settings of one machine's Node and its kubelet.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::kubelet::{KubeletSettings, Scope};
use crate::role::types::{DnsName, KubernetesVersion, RoleName, Taint, is_label_key, is_label_value};
#[cfg(feature = "schema")]
use crate::role::types::{LABEL_KEY, LABEL_VALUE};
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct NodeSettings {
    /// Labels of the Node. The kubernetes.io and k8s.io prefixes are reserved for Kubernetes, and a kubelet may set
    /// only a few labels with those prefixes.
    #[cfg_attr(feature = "schema", schemars(example = BTreeMap::from([("zone", "a")]), extend(
        "default" = {},
        "propertyNames" = { "pattern": LABEL_KEY },
        "additionalProperties" = { "type": "string", "pattern": LABEL_VALUE },
        "x-source" = "https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/"
    )))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,

    /// Taints of the Node, in kubectl syntax: key=value:Effect or key:Effect. Use `[]` for no taints.
    #[cfg_attr(feature = "schema", schemars(example = ["node-role.kubernetes.io/control-plane:NoSchedule"], extend(
        "x-default" = "the kubeadm default: control plane nodes are tainted, workers are not",
        "x-source" = "https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub taints: Option<Vec<Taint>>,

    /// Kubelet settings for this node, with the same fields as `[kubelet]`. They override `[kubelet]` and are applied
    /// as a kubeadm patch. Tables are merged key by key; any other value replaces the
    /// cluster-wide value.
    #[cfg_attr(feature = "schema", schemars(
        example = serde_json::json!({ "systemReserved": { "memory": "1Gi" } }),
        extend(
            "default" = {},
            "x-source" = "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/control-plane-flags/#patches"
        )
    ))]
    #[serde(skip_serializing_if = "KubeletSettings::is_empty")]
    pub kubelet: KubeletSettings,
}

impl NodeSettings {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Reads the keys from a machine's table. Name, role and version are `None` if they could not be read.
    pub fn read(
        s: &mut Section<'_, '_>,
        name: Option<&DnsName>,
        role: Option<RoleName>,
        version: Option<KubernetesVersion>,
    ) -> Self {
        let settings = Self {
            labels: s.section("labels").map(|section| labels(section, name)).unwrap_or_default(),
            taints: s
                .optional("taints", "use a list such as [\"dedicated=gpu:NoSchedule\"], or [] for no taints"),
            kubelet: KubeletSettings::read(s, "kubelet", Scope::Node, version),
        };
        refuse_second_values(s, settings.taints.as_deref().unwrap_or_default());
        if let Some(role) = role.filter(|role| !role.runs_kubelet()) {
            refuse_all(s, role);
        }
        settings
    }
}

fn refuse_second_values(s: &Section<'_, '_>, taints: &[Taint]) {
    let mut seen = BTreeSet::new();
    if let Some(second) = taints.iter().find(|taint| !seen.insert((&taint.key, &taint.effect))) {
        s.error(
            "taints",
            format!(
                "duplicate taint {} with effect {}: the kubelet would fail to start",
                second.key, second.effect
            ),
            "remove one of the two taints; each combination of key and effect must be unique",
        );
    }
}

fn refuse_all(s: &Section<'_, '_>, role: RoleName) {
    let who = if role == RoleName::Etcd { "an external etcd node" } else { "a load balancer" };
    for what in ["labels", "taints", "kubelet"].into_iter().filter(|what| s.has(what)) {
        s.error(
            what,
            format!("{who} is not a Kubernetes Node, so `{what}` does not apply"),
            "remove this key",
        );
    }
}

/// Labels under Kubernetes' own names that a kubelet may give its Node
/// (k8s.io/kubelet/pkg/apis/well_known_labels.go); it refuses to start with any other of them.
const KUBELET_PREFIXES: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const KUBELET_LABELS: [&str; 10] = [
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
];

fn may_kubelet_set(label: &str) -> bool {
    let Some((prefix, _)) = label.split_once('/') else { return true };
    let within = |domain: &str| prefix == domain || prefix.ends_with(&format!(".{domain}"));
    if !within("kubernetes.io") && !within("k8s.io") {
        return true;
    }
    KUBELET_LABELS.contains(&label) || KUBELET_PREFIXES.into_iter().any(within)
}

/// The true value of a label that each kubelet gives its Node by itself. A pod that asks for a Node by it would find a false one.
pub fn own_label(key: &str, name: Option<&DnsName>) -> Option<String> {
    match key.strip_prefix("beta.").unwrap_or(key) {
        "kubernetes.io/hostname" => name.map(ToString::to_string),
        "kubernetes.io/os" => Some("linux".to_owned()),
        // The image is of the same architecture as the program that renders for it.
        "kubernetes.io/arch" => Some(
            match std::env::consts::ARCH {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            }
            .to_owned(),
        ),
        _ => None,
    }
}

fn labels(mut s: Section<'_, '_>, name: Option<&DnsName>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for key in s.keys() {
        let value: Option<String> = s.optional(&key, "use a quoted string");
        if !is_label_key(&key) {
            s.error(
                &key,
                "is not a valid label key",
                "use NAME or example.org/NAME, where NAME has at most 63 letters, digits, `-`, `_` or `.`",
            );
        } else if !may_kubelet_set(&key) {
            s.error(
                &key,
                "a kubelet may not set this label: the kubernetes.io and k8s.io prefixes are reserved, \
                 and the NodeRestriction admission plugin allows kubelets to set only a few such labels",
                "use a custom key (zone, example.org/zone), or set the label with kubectl once the cluster is up",
            );
        }
        let Some(value) = value else { continue };
        if let Some(own) = own_label(&key, name).filter(|own| *own != value) {
            s.error(
                &key,
                format!("is always {own} on this node and cannot be overridden"),
                "remove this label; the kubelet sets it automatically",
            );
        } else if !is_label_value(&value) {
            s.error(
                &key,
                format!("`{value}` is not a valid label value"),
                "use at most 63 letters, digits, `-`, `_` or `.`",
            );
        }
        labels.insert(key, value);
    }
    labels
}
