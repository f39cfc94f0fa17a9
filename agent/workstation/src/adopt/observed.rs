//! Reads the configuration of a kubeadm cluster through its API.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::client::kubernetes::json::{entries, text};
use crate::client::kubernetes::refused;
use crate::client::migration::is_migrated;
use crate::console;
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::kubeconfig;
use host::api::objects::{Node, Pod};
use host::api::paths::{self, KUBE_PUBLIC, KUBE_SYSTEM};
use host::api::read::Reader;
use host::kube::KubeError;
use model::error::{CliError, Exit};
use model::role::components::Component;
use model::text::yaml;

pub struct Observed {
    /// kubeadm's ClusterConfiguration.
    pub config: Value,
    pub typed_config: ClusterConfiguration,
    /// The KubeletConfiguration that joining nodes get.
    pub kubelet: Value,
    /// `None` if kube-proxy does not run.
    pub kube_proxy: Option<Value>,
    /// The control plane nodes come first.
    pub nodes: Vec<Node>,
    /// The configuration that each kubelet runs with, or why it could not be read.
    pub kubelets: BTreeMap<String, Result<Value, String>>,
    /// The mirror pods of all static pods.
    pub static_pods: Vec<Value>,
    /// The CA bundles that the cluster trusts, and the IDs of its service account keys.
    pub ca: String,
    pub front_proxy_ca: String,
    pub token_keys: Vec<String>,
    pub has_provider_ids: bool,
}

impl Observed {
    pub fn read(kube: &impl Reader) -> Result<Self, CliError> {
        let refuse = |cause: &str, remedy: &str| {
            CliError::new(Exit::Config, format!("{cause}; nothing was written"), remedy)
        };
        let mut nodes = kube.nodes().map_err(refused)?;
        nodes.sort_by_key(|node| !node.is_control_plane());
        if let Some(node) = nodes.iter().find(|node| is_migrated(node)) {
            return Err(refuse(
                &format!("Node {} already runs Kindling", node.name()),
                "continue in that cluster's directory with `kindling status`. If the directory is lost, restore it from a backup",
            ));
        }
        let map = cluster_configuration::find(kube).map_err(refused)?;
        let config =
            map.as_ref().and_then(|it| yaml::read::<Value>(it.data.get("ClusterConfiguration")?).ok());
        let Some(config) = config else {
            return Err(refuse(
                "the cluster has no valid ConfigMap kube-system/kubeadm-config",
                "only a kubeadm cluster can be adopted. If the ConfigMap was deleted, run `kubeadm init phase upload-config kubeadm --config FILE`",
            ));
        };
        let typed = map
            .as_ref()
            .and_then(ClusterConfiguration::of)
            .filter(|_| config["apiVersion"] == "kubeadm.k8s.io/v1beta4");
        let Some(typed_config) = typed else {
            return Err(refuse(
                "the ConfigMap kube-system/kubeadm-config does not have the format v1beta4",
                "upgrade the cluster with kubeadm to Kubernetes 1.32 or later",
            ));
        };
        Ok(Self::read_rest(kube, nodes, config, typed_config).map_err(refused)?)
    }

    fn read_rest(
        kube: &impl Reader,
        nodes: Vec<Node>,
        config: Value,
        typed_config: ClusterConfiguration,
    ) -> Result<Self, KubeError> {
        let entry = |namespace: &str, name: &str, key: &str| {
            Ok::<_, KubeError>(kube.config_map(namespace, name)?.data.remove(key).unwrap_or_default())
        };
        let document = |name: &str, key: &str| {
            Ok::<_, KubeError>(yaml::read::<Value>(&entry(KUBE_SYSTEM, name, key)?).unwrap_or_default())
        };
        let read_kubelet = |(n, node): (usize, &Node)| {
            if n % 20 == 19 {
                console::progress(format!("reading the settings of kubelet {} of {}", n + 1, nodes.len()));
            }
            let read = || {
                kube.read::<Value>(&paths::kubelet_configuration(node.name()))
                    .map_err(|error| error.to_string())
            };
            let config = if node.is_ready() { read() } else { Err("the Node is not Ready".into()) };
            (node.name().to_owned(), config.map(|it| it["kubeletconfig"].clone()))
        };
        let mut static_pods: Vec<Value> = kube.items(&paths::collection::<Pod>(None))?;
        static_pods.retain(|pod| pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_string());
        let has_proxy = KubeadmAddon::KubeProxy.pod_template(kube)?.is_some();
        let [ca, _] = kubeconfig::certificates(&entry(KUBE_PUBLIC, "cluster-info", "kubeconfig")?);
        Ok(Self {
            config,
            typed_config,
            kubelet: document("kubelet-config", "kubelet")?,
            kube_proxy: has_proxy.then(|| document("kube-proxy", "config.conf")).transpose()?,
            kubelets: nodes.iter().enumerate().map(read_kubelet).collect(),
            static_pods,
            ca: ca.unwrap_or_default(),
            front_proxy_ca: entry(
                KUBE_SYSTEM,
                "extension-apiserver-authentication",
                "requestheader-client-ca-file",
            )?,
            token_keys: entries(&kube.read::<Value>(paths::TOKEN_KEYS)?["keys"])
                .iter()
                .map(|key| text(&key["kid"]).to_owned())
                .collect(),
            has_provider_ids: kube
                .items::<Value>(&paths::collection::<Node>(None))?
                .iter()
                .any(|node| node["spec"]["providerID"].is_string()),
            nodes,
        })
    }

    pub fn control_plane_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_control_plane())
    }

    /// Returns the component's pod on each control plane node.
    pub fn pods_of(&self, component: Component) -> Vec<&Value> {
        self.static_pods
            .iter()
            .filter(|pod| pod["metadata"]["labels"]["component"] == component.name())
            .collect()
    }

    /// Returns the host and the port of `controlPlaneEndpoint`.
    pub fn endpoint(&self) -> Option<(&str, u16)> {
        let endpoint = Some(text(&self.config["controlPlaneEndpoint"])).filter(|it| !it.is_empty())?;
        Some(
            endpoint
                .rsplit_once(':')
                .and_then(|(host, port)| Some((host, port.parse().ok()?)))
                .unwrap_or((endpoint, model::ports::API_SERVER)),
        )
    }
}
