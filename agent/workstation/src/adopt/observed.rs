//! Reads the configuration of a kubeadm cluster through its API.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

use crate::client::kubernetes::json::{entries, text};
use crate::client::kubernetes::local_data::{Finder, LocalData};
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

pub const STATIC_POD: &str = "static pod";
/// A kubelet that does not respond occupies one reader until the request times out.
const MAX_KUBELET_READERS: usize = 16;
const KUBELETS_PER_MESSAGE: usize = 100;
const PODS_PER_MESSAGE: usize = 5000;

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
    /// The mirror pods of the control plane components.
    pub static_pods: Vec<Value>,
    /// One pod of each other static pod and each DaemonSet, by its kind and `NAMESPACE/NAME`.
    pub node_pods: BTreeMap<String, Value>,
    pub local_data: Vec<LocalData>,
    /// The `NAMESPACE/NAME` of each Service of type LoadBalancer.
    pub load_balancer_services: Vec<String>,
    /// The `server` in kube-proxy's kubeconfig.
    pub kube_proxy_server: Option<String>,
    /// The CA bundles that the cluster trusts, and the IDs of its service account keys.
    pub ca: String,
    pub front_proxy_ca: String,
    pub token_keys: Vec<String>,
    pub has_provider_ids: bool,
}

impl Observed {
    pub fn read(kube: &(impl Reader + Sync)) -> Result<Self, CliError> {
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
        kube: &(impl Reader + Sync),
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
        let (mut static_pods, mut node_pods, mut count) = (Vec::new(), BTreeMap::new(), 0);
        let mut local_data = Finder::read(kube)?;
        kube.for_each(&paths::collection::<Pod>(None), |pod: Value| {
            count += 1;
            if count % PODS_PER_MESSAGE == 0 {
                console::progress(format!("read {count} pods"));
            }
            local_data.add_pod(&pod);
            match node_pod_name(&pod) {
                Some(name) if name.starts_with(STATIC_POD) && is_component(&pod) => static_pods.push(pod),
                Some(name) => _ = node_pods.entry(name).or_insert(pod),
                None => {}
            }
        })?;
        let (mut load_balancer_services, mut has_provider_ids) = (Vec::new(), false);
        kube.for_each(paths::SERVICES, |it: Value| {
            load_balancer_services.extend((it["spec"]["type"] == "LoadBalancer").then(|| full_name(&it)));
        })?;
        kube.for_each(&paths::collection::<Node>(None), |it: Value| {
            has_provider_ids |= it["spec"]["providerID"].is_string()
        })?;
        let has_proxy = KubeadmAddon::KubeProxy.pod_template(kube)?.is_some();
        let [ca, _] = kubeconfig::certificates(&entry(KUBE_PUBLIC, "cluster-info", "kubeconfig")?);
        Ok(Self {
            config,
            typed_config,
            kubelet: document("kubelet-config", "kubelet")?,
            kube_proxy: has_proxy.then(|| document("kube-proxy", "config.conf")).transpose()?,
            kube_proxy_server: has_proxy
                .then(|| entry(KUBE_SYSTEM, "kube-proxy", "kubeconfig.conf"))
                .transpose()?
                .and_then(|text| kubeconfig::server(&text)),
            kubelets: read_kubelets(kube, &nodes),
            node_pods,
            local_data: local_data.finish(),
            load_balancer_services,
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
            has_provider_ids,
            nodes,
        })
    }

    pub fn control_plane_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_control_plane())
    }

    /// Whether a setting's value contains the name or an address of one node, and so cannot apply to all.
    pub fn mentions_node(&self, value: &str) -> bool {
        let words = Vec::from_iter(value.split(|c: char| !c.is_alphanumeric() && !".-".contains(c)));
        self.nodes.iter().any(|node| {
            let mut addresses = node.status.addresses.iter().map(|it| it.address.as_str());
            words.contains(&node.name())
                || addresses.any(|it| words.contains(&it) || (it.contains(':') && value.contains(it)))
        })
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

fn full_name(object: &Value) -> String {
    format!("{}/{}", text(&object["metadata"]["namespace"]), text(&object["metadata"]["name"]))
}

fn is_component(pod: &Value) -> bool {
    let components =
        [Component::ApiServer, Component::ControllerManager, Component::Scheduler, Component::Etcd];
    components.iter().any(|it| pod["metadata"]["labels"]["component"] == it.name())
}

/// Returns the key in [`Observed::node_pods`], or `None` for any other pod.
fn node_pod_name(pod: &Value) -> Option<String> {
    if pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_string() {
        let (name, suffix) = (full_name(pod), format!("-{}", text(&pod["spec"]["nodeName"])));
        return Some(format!("{STATIC_POD} {}", name.strip_suffix(&suffix).unwrap_or(&name)));
    }
    let owner = entries(&pod["metadata"]["ownerReferences"]).iter().find(|it| it["kind"] == "DaemonSet")?;
    Some(format!("DaemonSet {}/{}", text(&pod["metadata"]["namespace"]), text(&owner["name"])))
}

fn read_kubelets(kube: &(impl Reader + Sync), nodes: &[Node]) -> BTreeMap<String, Result<Value, String>> {
    console::progress(format!("reading the settings of {} kubelets", nodes.len()));
    let next = AtomicUsize::new(0);
    let read_next = || {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let node = nodes.get(index)?;
        if (index + 1).is_multiple_of(KUBELETS_PER_MESSAGE) {
            console::progress(format!("reading the settings of kubelet {} of {}", index + 1, nodes.len()));
        }
        let read =
            || kube.read::<Value>(&paths::kubelet_configuration(node.name())).map_err(|it| it.to_string());
        let config = if node.is_ready() { read() } else { Err("the Node is not Ready".into()) };
        Some((node.name().to_owned(), config.map(|it| it["kubeletconfig"].clone())))
    };
    std::thread::scope(|scope| {
        let readers =
            (0..MAX_KUBELET_READERS).map(|_| scope.spawn(|| Vec::from_iter(std::iter::from_fn(read_next))));
        Vec::from_iter(readers)
            .into_iter()
            .flat_map(|it| it.join().expect("reading does not panic"))
            .collect()
    })
}
