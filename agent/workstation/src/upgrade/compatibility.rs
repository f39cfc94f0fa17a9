//! Finds flags, feature gates and APIs that the cluster uses but the new Kubernetes version does not support.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use crate::client::rollout::refusal::{Reason, Refusal};
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::ConfigMap;
use model::role::components::{Component, gates_told, objections};
use model::role::types::KubernetesVersion;
use model::text::yaml;

/// The name of the ConfigMap from which kubeadm generates each node's kubelet configuration.
pub const KUBELET_CONFIG: &str = "kubelet-config";

const COMPONENTS: [Component; 4] =
    [Component::ApiServer, Component::ControllerManager, Component::Scheduler, Component::Etcd];

/// Returns a failed pre-check ([`Refusal`]) for each control plane flag or feature gate that works in Kubernetes
/// version `from`, but would prevent its component from starting in version `to`.
pub fn flags(config: &ClusterConfiguration, from: KubernetesVersion, to: KubernetesVersion) -> Vec<Refusal> {
    let mut found = Vec::new();
    for component in COMPONENTS {
        let flags = config.flags(component);
        let before = objections(component, &flags, from);
        for now in objections(component, &flags, to).into_iter().filter(|now| now.stops) {
            if before.iter().any(|before| before.stops && before.flag == now.flag) {
                continue;
            }
            found.push(Refusal::new(
                Reason::UnsupportedFlag,
                format!("{component} has the flag {}: {}", now.flag, now.message),
                format!(
                    "{}; to change the flag, run `kubectl -n kube-system edit configmap kubeadm-config`",
                    now.remedy
                ),
            ));
        }
    }
    found
}

/// Returns a failed pre-check ([`Refusal`]) for each kubelet feature gate that works in Kubernetes version `from`, but
/// would prevent the kubelet from starting in version `to`.
pub fn kubelet_gates(config: &ConfigMap, from: KubernetesVersion, to: KubernetesVersion) -> Vec<Refusal> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Kubelet {
        #[serde(default)]
        feature_gates: BTreeMap<String, bool>,
    }
    let text = config.data.get("kubelet").map_or("", String::as_str);
    let Ok(Kubelet { feature_gates }) = yaml::read(text) else {
        return vec![Refusal::new(
            Reason::InvalidKubeletConfig,
            "cannot parse the KubeletConfiguration in the kubelet-config ConfigMap",
            "run `kubectl -n kube-system edit configmap kubelet-config` and fix the YAML under `kubelet`",
        )];
    };
    let mut found = Vec::new();
    for (name, on) in feature_gates {
        let stops = |version| {
            let findings = gates_told("kubelet", &format!("{name}={on}"), version);
            findings.into_iter().find(|(.., stops)| *stops)
        };
        if let Some((message, ..)) = stops(to).filter(|_| stops(from).is_none()) {
            let remedy = "run `kubectl -n kube-system edit configmap kubelet-config` and remove the feature gate from `featureGates`";
            found.push(Refusal::new(
                Reason::UnsupportedFeatureGate,
                format!("kubelet configuration: {message}"),
                remedy,
            ));
        }
    }
    found
}

/// Lists the APIs that are still in use but are removed by an upgrade from version `from` to version `to`.
///
/// `metrics` is the API server's `/metrics` response, which shows the deprecated APIs that clients have requested since
/// the server started. See <https://kubernetes.io/docs/reference/using-api/deprecation-guide/>.
pub fn removed_apis(metrics: &str, from: KubernetesVersion, to: KubernetesVersion) -> Vec<String> {
    let labels = metrics.lines().filter_map(|line| line.strip_prefix("apiserver_requested_deprecated_apis{"));
    let found: BTreeSet<String> = labels
        .filter_map(|labels| {
            let label = |name: &str| {
                let (_, value) = labels.split_once(&format!("{name}=\""))?;
                Some(value.split_once('"')?.0)
            };
            let minor: u32 = label("removed_release")?.strip_prefix("1.")?.parse().ok()?;
            let group = Some(label("group")?).filter(|group| !group.is_empty());
            let (version, resource) = (label("version")?, label("resource")?);
            let name = group.map_or_else(|| version.to_owned(), |group| format!("{group}/{version}"));
            ((from.minor + 1)..=to.minor).contains(&minor).then(|| format!("{resource} in {name}"))
        })
        .collect();
    found.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::api::objects::Metadata;

    fn version(text: &str) -> KubernetesVersion {
        text.parse().expect("a version")
    }

    fn config_map(key: &str, text: &str) -> ConfigMap {
        ConfigMap {
            metadata: Metadata::new(None, "config"),
            data: [(key.to_owned(), text.to_owned())].into(),
        }
    }

    fn configuration(etcd_flag: &str) -> ClusterConfiguration {
        let text = format!("etcd: {{ local: {{ extraArgs: [{{ name: {etcd_flag}, value: 1m }}] }} }}\n");
        ClusterConfiguration::of(&config_map("ClusterConfiguration", &text)).expect("a configuration")
    }

    #[test]
    fn only_flags_removed_in_the_new_version_are_refused() {
        let (from, to) = (version("v1.36.3"), version("v1.37.2"));
        let found = flags(&configuration("experimental-compact-hash-check-time"), from, to);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].cause.starts_with("etcd has the flag experimental-compact-hash-check-time: "),
            "{found:?}"
        );
        assert_eq!(flags(&configuration("experimental-compact-hash-check-time"), to, to), []);
        assert_eq!(flags(&configuration("auto-compaction-retention"), from, to), []);
    }

    #[test]
    fn feature_gate_removed_in_the_new_version_is_refused() {
        let (from, to) = (version("v1.36.3"), version("v1.37.2"));
        let gone = "AnyVolumeDataSource";
        let config = config_map("kubelet", &format!("featureGates: {{ {gone}: true, AllBeta: false }}\n"));
        let found = kubelet_gates(&config, from, to);
        assert!(found.len() == 1 && found[0].cause.contains(gone), "{found:?}");
        assert_eq!(kubelet_gates(&config, from, from), []);
        let torn = config_map("kubelet", "featureGates: {");
        assert!(kubelet_gates(&torn, from, to)[0].cause.contains("cannot parse the KubeletConfiguration"));
    }

    #[test]
    fn requested_apis_removed_in_the_new_version_are_listed() {
        const METRICS: &str = r#"# TYPE apiserver_requested_deprecated_apis gauge
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1
apiserver_requested_deprecated_apis{group="flowcontrol.apiserver.k8s.io",removed_release="1.37",resource="flowschemas",subresource="",version="v1alpha1"} 1
apiserver_requested_deprecated_apis{group="flowcontrol.apiserver.k8s.io",removed_release="1.37",resource="flowschemas",subresource="status",version="v1alpha1"} 1
apiserver_requested_deprecated_apis{group="batch",removed_release="1.38",resource="cronjobs",subresource="",version="v1beta1"} 1
"#;
        let found = removed_apis(METRICS, version("v1.36.3"), version("v1.37.2"));
        assert_eq!(found, ["flowschemas in flowcontrol.apiserver.k8s.io/v1alpha1"]);
    }
}
