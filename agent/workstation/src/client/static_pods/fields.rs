//! Finds the fields of a control plane static pod, other than its flags, that kubeadm would not generate.
//!
//! kubeadm's values are in `cmd/kubeadm/app/phases/{controlplane,etcd}` and `cmd/kubeadm/app/util/staticpod`.

use serde_json::{Value, json};

use host::api::cluster_configuration::ClusterConfiguration;
use model::render::emulated::{LIVENESS_FAILURES, READINESS_PERIOD_SECS};
use model::role::components::Component;

/// The fields that kubeadm leaves unset, and for which the API server has no default.
const UNSET_POD_FIELDS: [&str; 4] = ["dnsConfig", "hostAliases", "hostPID", "initContainers"];
const UNSET_CONTAINER_FIELDS: [&str; 4] = ["args", "lifecycle", "securityContext", "workingDir"];
const KUBEADM_VOLUMES: [&str; 10] = [
    "ca-certs",
    "etc-ca-certificates",
    "etc-pki-ca-trust",
    "etc-pki-tls-certs",
    "etcd-data",
    "flexvolume-dir",
    "k8s-certs",
    "kubeconfig",
    "usr-local-share-ca-certificates",
    "usr-share-ca-certificates",
];

/// Returns the names of the manually changed fields in the mirror pod `pod`. Values are omitted, because they may be secret.
pub fn edited(pod: &Value, component: Component, config: &ClusterConfiguration) -> Vec<String> {
    let (spec, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
    let set_in_pod = UNSET_POD_FIELDS.into_iter().filter(|field| !spec[field].is_null());
    let set_in_container = UNSET_CONTAINER_FIELDS.into_iter().filter(|field| !container[field].is_null());
    let image = container["image"].as_str().unwrap_or_default();
    // One patch changes both probes of an emulated node. Earlier releases changed only the liveness probe.
    let is_emulated = container["livenessProbe"]["failureThreshold"] == LIVENESS_FAILURES;
    let compared = [
        ("dnsPolicy", spec["dnsPolicy"] == "ClusterFirst"),
        // The tag differs between the nodes of a partly upgraded cluster.
        (
            "image",
            config
                .image_repository
                .as_ref()
                .is_none_or(|it| image.starts_with(&format!("{it}/{}:", component.name()))),
        ),
        ("resources", container["resources"] == resources(component)),
        ("livenessProbe", has_timing(&container["livenessProbe"], 10, 10, &[8, LIVENESS_FAILURES])),
        (
            "readinessProbe",
            container.get("readinessProbe").is_none_or(|probe| {
                has_timing(probe, 0, 1, &[3])
                    || (is_emulated && has_timing(probe, 0, READINESS_PERIOD_SECS, &[3]))
            }),
        ),
        // The failure threshold depends on kubeadm's timeouts.
        ("startupProbe", has_timing(&container["startupProbe"], 10, 10, &[])),
    ];
    let changed = compared.into_iter().filter(|(_, is_default)| !is_default).map(|(field, _)| field);
    let mut fields: Vec<String> =
        set_in_pod.chain(set_in_container).chain(changed).map(str::to_owned).collect();
    let mut add = |kind: &str, names: Vec<&str>, is_generated: &dyn Fn(&str) -> bool| {
        fields.extend(
            names.into_iter().filter(|name| !is_generated(name)).map(|name| format!("{kind} {name}")),
        );
    };
    add("container", names(&spec["containers"]), &|name| name == component.name());
    add("volume", names(&spec["volumes"]), &|name| {
        KUBEADM_VOLUMES.contains(&name)
            || name.starts_with("etcd-certs")
            || config.has_volume(component, name)
    });
    add("env", names(&container["env"]), &|name| config.has_variable(component, name));
    add("label", keys(&pod["metadata"]["labels"]), &|key| {
        ["component", "tier"].contains(&key) || key.contains("kubernetes.io/")
    });
    add("annotation", keys(&pod["metadata"]["annotations"]), &|key| {
        key.contains("kubernetes.io/") || key.starts_with("kindling/")
    });
    fields
}

fn resources(component: Component) -> Value {
    let requests = match component {
        Component::ApiServer => json!({ "cpu": "250m" }),
        Component::ControllerManager => json!({ "cpu": "200m" }),
        Component::Scheduler => json!({ "cpu": "100m" }),
        Component::Etcd => json!({ "cpu": "100m", "memory": "100Mi" }),
    };
    json!({ "requests": requests })
}

/// Whether `probe` has kubeadm's timing. An empty `failures` accepts any failure threshold.
fn has_timing(probe: &Value, delay_secs: u64, period_secs: u64, failures: &[u64]) -> bool {
    let number = |field: &str| probe[field].as_u64().unwrap_or(0);
    ["initialDelaySeconds", "periodSeconds", "timeoutSeconds"].map(number) == [delay_secs, period_secs, 15]
        && (failures.is_empty() || failures.contains(&number("failureThreshold")))
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(|item| item["name"].as_str()).collect()
}

fn keys(map: &Value) -> Vec<&str> {
    map.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fields_that_kubeadm_would_not_generate_are_listed() {
        let config = json!({ "imageRepository": "images.example", "scheduler": {
            "extraEnvs": [{ "name": "GOGC" }], "extraVolumes": [{ "name": "policy" }] } });
        let config: ClusterConfiguration = serde_json::from_value(config).unwrap();
        let probe = json!({ "initialDelaySeconds": 10, "periodSeconds": 10, "timeoutSeconds": 15, "failureThreshold": 8 });
        let mut pod = json!({ "spec": {
            "dnsPolicy": "ClusterFirst",
            "volumes": [{ "name": "kubeconfig" }, { "name": "policy" }],
            "containers": [{
                "name": "kube-scheduler", "image": "images.example/kube-scheduler:v1.37.2", "env": [{ "name": "GOGC" }],
                "resources": { "requests": { "cpu": "100m" } }, "livenessProbe": probe, "startupProbe": probe,
            }],
        } });
        assert_eq!(edited(&pod, Component::Scheduler, &config), [""; 0]);
        for (failures, period, expected) in [
            (LIVENESS_FAILURES, 5, "readinessProbe"),
            (LIVENESS_FAILURES, READINESS_PERIOD_SECS, ""),
            (LIVENESS_FAILURES, 1, ""),
            (8, READINESS_PERIOD_SECS, "readinessProbe"),
            (8, 1, ""),
        ] {
            pod["spec"]["containers"][0]["livenessProbe"]["failureThreshold"] = failures.into();
            pod["spec"]["containers"][0]["readinessProbe"] =
                json!({ "periodSeconds": period, "timeoutSeconds": 15, "failureThreshold": 3 });
            assert_eq!(edited(&pod, Component::Scheduler, &config).concat(), expected);
        }

        pod["metadata"]["annotations"]["prometheus.io/scrape"] = "true".into();
        pod["spec"]["hostAliases"] = json!([{}]);
        pod["spec"]["volumes"][1]["name"] = "audit".into();
        pod["spec"]["containers"].as_array_mut().unwrap().push(json!({ "name": "kms" }));
        let container = &mut pod["spec"]["containers"][0];
        container["image"] = "patched.example/kube-scheduler:v1.37.2".into();
        container["resources"]["limits"]["memory"] = "1Gi".into();
        container["livenessProbe"]["failureThreshold"] = 20.into();
        container["env"][0] = json!({ "name": "TOKEN", "value": "secret" });
        assert_eq!(
            edited(&pod, Component::Scheduler, &config).join(", "),
            "hostAliases, image, resources, livenessProbe, container kms, volume audit, env TOKEN, annotation prometheus.io/scrape"
        );
    }
}
