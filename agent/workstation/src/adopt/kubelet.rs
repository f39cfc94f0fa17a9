//! Carries over the cluster's KubeletConfiguration, and the settings in which a node's kubelet differs from it.

use ipnet::Ipv4Net;
use serde_json::{Value, json};

use super::notes::Notes;
use super::observed::Observed;
use crate::client::kubernetes::json::text;
use model::paths::{KUBELET_PKI, MANIFESTS, PKI};
use model::role::shared::kubelet::refusal;

/// With another value than kubeadm's, a new kubelet would not start, or its pods would not resolve names.
pub fn is_essential(field: &str) -> bool {
    [
        "cgroupDriver",
        "clusterDNS",
        "clusterDomain",
        "resolvConf",
        "staticPodPath",
        "tlsCertFile",
        "tlsPrivateKeyFile",
    ]
    .contains(&field)
}

/// The values that kubeadm puts into every KubeletConfiguration (`componentconfigs/kubelet.go`).
fn of_kubeadm(observed: &Observed) -> Value {
    let networking = &observed.config["networking"];
    let services = text(&networking["serviceSubnet"]).split(',').find_map(|it| it.parse::<Ipv4Net>().ok());
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": { "anonymous": { "enabled": false }, "webhook": { "enabled": true }, "x509": { "clientCAFile": format!("{PKI}/ca.crt") } },
        "authorization": { "mode": "Webhook" },
        "cgroupDriver": "systemd",
        "clusterDNS": [services.and_then(|it| it.hosts().nth(9))],
        "clusterDomain": networking["dnsDomain"],
        "healthzBindAddress": "127.0.0.1",
        "healthzPort": 10248,
        "resolvConf": "/run/systemd/resolve/resolv.conf",
        "rotateCertificates": true,
        "staticPodPath": MANIFESTS,
    })
}

/// The kubelet's defaults in Kubernetes 1.32 to 1.37 (`pkg/kubelet/apis/config/v1beta1/defaults.go`). The kubelet reports
/// any other field only if it is set.
fn of_kubelet() -> Value {
    serde_json::from_str(include_str!("kubelet-defaults.json")).expect("the defaults are valid JSON")
}

/// Fields that depend on the node or on the version, and that Kindling determines itself.
const DETECTED_FIELDS: [&str; 5] =
    ["containerRuntimeEndpoint", "failCgroupV1", "imageServiceEndpoint", "registerWithTaints", "resolvConf"];

/// Whether `value` is a path that the kubelet reports for the serving certificate that it has generated.
fn is_generated_file(value: &Value) -> bool {
    matches!(text(value).strip_prefix(KUBELET_PKI), Some("/kubelet.crt" | "/kubelet.key"))
}

/// Whether every value in `actual` is that of the first of `layers` that has one.
fn is_expected(actual: &Value, layers: [&Value; 3]) -> bool {
    match actual.as_object() {
        Some(fields) => fields.iter().all(|(key, value)| is_expected(value, layers.map(|it| &it[key]))),
        None => layers.into_iter().find(|it| !it.is_null()) == Some(actual),
    }
}

/// Removes the zero values that Go writes for unset fields.
fn without_unset(value: &Value, is_logging: bool) -> Value {
    let Some(fields) = value.as_object() else { return value.clone() };
    let fields = fields
        .iter()
        .map(|(field, value)| (field.clone(), without_unset(value, is_logging || field == "logging")));
    let is_unset = |it: &Value| {
        it.is_null() || it == "" || it == "0s" || *it == json!({}) || (is_logging && (it == 0 || it == "0"))
    };
    fields.filter(|(_, value)| !is_unset(value)).collect()
}

pub fn carry(observed: &Observed, table: &mut Value, notes: &mut Notes) {
    let (shared, kubeadm, defaults) =
        (without_unset(&observed.kubelet, false), of_kubeadm(observed), of_kubelet());
    for (field, value) in
        shared.as_object().into_iter().flatten().filter(|(field, value)| kubeadm[*field] != **value)
    {
        match field.as_str() {
            "serverTLSBootstrap" => table["security"]["kubelet_certificates"] = value.clone(),
            // Kindling sets the runtime's socket for each node.
            "containerRuntimeEndpoint" => {}
            _ => table["kubelet"][field] = value.clone(),
        }
    }
    for (name, config) in &observed.kubelets {
        let config = match config {
            Ok(config) => without_unset(config, false),
            Err(error) => {
                let cause =
                    format!("cannot read the kubelet's own settings: {}", error.replace(name, "NODE"));
                let remedy = "compare the node's /var/lib/kubelet/config.yaml with [kubelet]";
                notes.omit(&format!("nodes.{name}.kubelet"), &cause, remedy);
                continue;
            }
        };
        // A joining node gets the ConfigMap and its own settings, so even a value that all kubelets share goes to each node.
        for (field, value) in config.as_object().into_iter().flatten() {
            let layers = [&shared, &kubeadm, &defaults].map(|it| &it[field]);
            let is_usual = match field.as_str() {
                // A kubelet with any threshold has none of the default ones.
                "evictionHard" => layers.into_iter().find(|it| !it.is_null()) == Some(value),
                // These two defaults follow other fields.
                "nodeStatusReportFrequency"
                    if layers[0].is_null() && *value == shared["nodeStatusUpdateFrequency"] =>
                {
                    true
                }
                "serializeImagePulls"
                    if layers[0].is_null() && shared["maxParallelImagePulls"].as_u64() > Some(1) =>
                {
                    value == false
                }
                _ => is_expected(value, layers),
            };
            if is_usual || DETECTED_FIELDS.contains(&field.as_str()) || is_generated_file(value) {
                continue;
            }
            let about = format!("nodes.{name}.kubelet.{field}");
            match refusal(field) {
                _ if field == "providerID" => notes.omit(
                    &about,
                    "the value identifies the old machine",
                    "if no cloud controller manager sets it, set the new machine's value in the cluster file",
                ),
                Some((cause, _)) => {
                    notes.omit(&about, cause, "check that the node's pods work without this setting")
                }
                None => table["nodes"][name]["kubelet"][field] = value.clone(),
            }
        }
        // The kubelet does not report a zero value.
        let is_lacking = |(field, value): &(&String, &Value)| {
            config[*field].is_null()
                && kubeadm[*field].is_null()
                && **value != false
                && **value != 0
                && *field != "containerRuntimeEndpoint"
        };
        for (field, _) in shared.as_object().into_iter().flatten().filter(is_lacking) {
            notes.omit(
                &format!("nodes.{name}.kubelet.{field}"),
                "the kubelet lacks this setting of kubelet-config, which its replacement gets",
                "check that the value in [kubelet] suits the node",
            );
        }
    }
}
