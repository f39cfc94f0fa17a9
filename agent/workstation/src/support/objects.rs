//! Removes from a Kubernetes object the fields in which applications commonly keep secrets.

use serde_json::Value;

use host::api::paths::{KUBE_PUBLIC, KUBE_SYSTEM};
use host::api::upgrade;

const HIDDEN: &str = "***";
/// The ConfigMaps whose values are kept, besides Kindling's own.
const SYSTEM_CONFIG_MAPS: [&str; 5] =
    ["kubeadm-config", "kubelet-config", "kube-proxy", "coredns", "kube-flannel-cfg"];

pub fn redact(resource: &str, object: &mut Value) {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let is_system = [KUBE_SYSTEM, KUBE_PUBLIC].iter().any(|it| object["metadata"]["namespace"] == *it);
    let is_known = match resource {
        "nodes" => true,
        // An upgrade plan contains the URL of the update, which may grant access to it.
        "configmaps" => {
            is_system
                && (SYSTEM_CONFIG_MAPS.contains(&name)
                    || (name.starts_with("kindling-")
                        && ![upgrade::NAME, upgrade::LAST_UPGRADE].contains(&name)))
        }
        _ => is_system && object["metadata"]["labels"]["tier"] == "control-plane",
    };
    visit(object, is_known);
}

/// `is_known`: kubeadm or Kindling has created the object.
fn visit(value: &mut Value, is_known: bool) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, is_known)),
        Value::Object(fields) => {
            fields.retain(|key, _| key != "managedFields" && !key.ends_with("last-applied-configuration"));
            for (key, value) in fields {
                match key.as_str() {
                    "env" | "httpHeaders" => value
                        .as_array_mut()
                        .into_iter()
                        .flatten()
                        .filter_map(|it| it.get_mut("value"))
                        .for_each(hide),
                    "data" | "binaryData" | "annotations" | "command" | "args" | "parameters"
                    | "volumeAttributes" | "mountOptions" | "options" | "url"
                        if !is_known =>
                    {
                        hide(value)
                    }
                    _ => visit(value, is_known),
                }
            }
        }
        _ => {}
    }
}

/// Keeps only the keys of a map.
fn hide(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|it| *it = HIDDEN.into()),
        _ => *value = HIDDEN.into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn application_values_are_hidden_and_system_settings_are_kept() {
        let container = json!({ "image": "kept", "args": ["--password=canary"], "env": [{ "name": "A", "value": "canary" }] });
        let applied = json!({ "kubectl.kubernetes.io/last-applied-configuration": "canary" });
        for (resource, mut object) in [
            (
                "deployments",
                json!({ "metadata": { "annotations": { "a": "canary" } }, "spec": { "containers": [container] } }),
            ),
            (
                "configmaps",
                json!({ "metadata": { "name": "cloud", "namespace": "kube-system" }, "data": { "kept": "canary" } }),
            ),
            (
                "configmaps",
                json!({ "metadata": { "name": "coredns", "namespace": "kube-system", "annotations": applied }, "data": { "a": "kept" } }),
            ),
        ] {
            super::redact(resource, &mut object);
            assert!(
                !object.to_string().contains("canary") && object.to_string().contains("kept"),
                "{object}"
            );
        }
    }
}
