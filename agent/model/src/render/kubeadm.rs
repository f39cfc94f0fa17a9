//! kubeadm's configuration: `kubeadm init --config`, `kubeadm join --config`
//! (<https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/>).

use std::collections::BTreeMap;

use super::etcd::{ETCD_QUOTA, client_url, peer_url};
use super::kube_proxy::kube_proxy_fields;
use super::volumes::volumes;
use super::yaml::{Map, Yaml, documents};
use crate::formation::Formation;
use crate::paths::PATCHES;
use crate::paths::{DISCOVERY_FILE, ETCD_CLIENT_PAIR, PKI};
use crate::ports::API_SERVER;
use crate::role::setup::Setup;
use crate::role::shared::KubeletSettings;
use crate::role::types::KubernetesVersion;
use crate::role::{ControlPlaneRole, Deadlines, Kubernetes, NodeSpec};

/// The only API that every supported kubeadm reads: it came with 1.31, and 1.37 reads no older one.
const API: &str = "kubeadm.k8s.io/v1beta4";

/// The description of the bootstrap token that all seeds of a new cluster share.
pub const INITIAL_TOKEN: &str = "Kindling's, for nodes that join";

pub(super) fn document(kind: &str) -> Map {
    Map::new().with("apiVersion", API).with("kind", kind)
}

/// A list of names and values: a component's flags, or the variables of its process.
fn arguments<'a>(flags: impl IntoIterator<Item = (&'a str, String)>) -> Yaml {
    let flag = |(name, value): (&str, String)| Map::new().with("name", name).with("value", value);
    flags.into_iter().map(flag).collect::<Vec<Map>>().into()
}

/// The facts of a machine that matter to kubeadm.
#[derive(Debug, Clone, PartialEq)]
pub struct Environment {
    /// The runtime's socket with its scheme, `unix:///run/containerd/containerd.sock`: with two runtimes in the image
    /// kubeadm refuses to guess.
    pub cri_socket: String,
    /// Whether the node runs in a system container, whose kernel and swap are the host's.
    pub container: bool,
    pub kubeadm: KubernetesVersion,
    pub deadlines: Deadlines,
    /// Whether QEMU emulates the processor, see [`crate::render::emulated`].
    pub emulated: bool,
}

/// The configuration for `kubeadm init`. Holds the bootstrap token.
pub fn kubeadm_init(spec: &NodeSpec, cp: &ControlPlaneRole, env: &Environment) -> String {
    documents([
        init_configuration(spec, cp, env),
        cluster_configuration(spec, cp, env),
        kubelet_configuration(&cp.kubernetes, env),
        kube_proxy_configuration(cp, env),
    ])
}

/// The configuration for `kubeadm init` on one of the control planes that form a cluster: as [`kubeadm_init`], with what its
/// etcd reads at its first start. Joins and upgrades must not repeat that, so it is not the one that the cluster keeps.
pub fn kubeadm_form(
    spec: &NodeSpec,
    cp: &ControlPlaneRole,
    env: &Environment,
    formation: &Formation,
) -> String {
    let mut cp = cp.clone();
    if cp.etcd.is_none() {
        let members = formation.seats.iter().map(|(ip, seat)| format!("{}={}", seat.name, peer_url(*ip)));
        cp.arguments.etcd_args.extend([
            ("initial-cluster".to_owned(), members.collect::<Vec<_>>().join(",")),
            ("initial-cluster-state".to_owned(), "new".to_owned()),
            ("initial-cluster-token".to_owned(), formation.token.clone()),
        ]);
    }
    kubeadm_init(spec, &cp, env)
}

/// The configuration with which kubeadm makes single files again on a control plane that has joined. Its etcd may start only with
/// the data that it has: with kubeadm's own settings one that lost them later would make a cluster of its own.
pub fn kubeadm_repair(spec: &NodeSpec, cp: &ControlPlaneRole, env: &Environment) -> String {
    let mut cp = cp.clone();
    if cp.etcd.is_none() {
        cp.arguments.etcd_args.insert("initial-cluster-state".to_owned(), "existing".to_owned());
    }
    kubeadm_init(spec, &cp, env)
}

/// The configuration for `kubeadm join`, of a control plane where `cp` is given. Holds the bootstrap token.
pub fn kubeadm_join(
    spec: &NodeSpec,
    kubernetes: &Kubernetes,
    cp: Option<&ControlPlaneRole>,
    env: &Environment,
) -> String {
    let discovery = Map::new()
        .with("file", Map::new().with("kubeConfigPath", DISCOVERY_FILE))
        .with("tlsBootstrapToken", kubernetes.token.expose());
    documents([document("JoinConfiguration")
        .with("discovery", discovery)
        .with_some("controlPlane", cp.map(|_| Map::new().with("localAPIEndpoint", local_endpoint(spec))))
        .with("nodeRegistration", registration(spec, kubernetes, env))
        .with_some("patches", patches(kubernetes, env))
        .with("timeouts", timeouts(env))])
}

/// Renders the configuration for a dry run of kubeadm, which previews this node's files. It contains no secret.
///
/// On a worker, kubeadm takes the CA certificate without its key for an incomplete external CA. `certificates` is the
/// empty directory that a worker uses instead.
pub fn kubeadm_preview(
    spec: &NodeSpec,
    kubernetes: &Kubernetes,
    env: &Environment,
    patch_directory: &str,
    certificates: &str,
) -> String {
    let init = document("InitConfiguration")
        .with("localAPIEndpoint", local_endpoint(spec))
        .with("nodeRegistration", registration(spec, kubernetes, env))
        .with_some("patches", patches(kubernetes, env).map(|_| Map::new().with("directory", patch_directory)))
        .with("timeouts", timeouts(env));
    let cluster = match spec.control_plane() {
        Some(cp) => cluster_configuration(spec, cp, env),
        None => document("ClusterConfiguration")
            .with("kubernetesVersion", kubernetes.version.to_string())
            .with("certificatesDir", certificates)
            .with("networking", networking(kubernetes)),
    };
    documents([init, cluster, kubelet_configuration(kubernetes, env)])
}

fn networking(kubernetes: &Kubernetes) -> Map {
    Map::new()
        .with("dnsDomain", kubernetes.networking.dns_domain.as_str())
        .with("podSubnet", kubernetes.networking.pod_cidrs())
        .with("serviceSubnet", kubernetes.networking.service_cidrs())
}

fn init_configuration(spec: &NodeSpec, cp: &ControlPlaneRole, env: &Environment) -> Map {
    let token = Map::new()
        .with("token", cp.kubernetes.token.expose())
        .with("description", INITIAL_TOKEN)
        // The time counts from `kubeadm init`, not from the render; 0 means for ever.
        .with("ttl", format!("{}h", cp.settings.token_ttl_hours))
        .with("usages", vec!["signing", "authentication"])
        .with("groups", vec!["system:bootstrappers:kubeadm:default-node-token"]);
    document("InitConfiguration")
        // On a scrubbed machine kubeadm makes a random token, which is safer than a fixed placeholder.
        .with_some("bootstrapTokens", (!spec.scrubbed).then(|| vec![token]))
        .with("localAPIEndpoint", local_endpoint(spec))
        .with("nodeRegistration", registration(spec, &cp.kubernetes, env))
        .with_some("patches", patches(&cp.kubernetes, env))
        .with("timeouts", timeouts(env))
}

pub fn cluster_configuration(spec: &NodeSpec, cp: &ControlPlaneRole, env: &Environment) -> Map {
    let kubernetes = &cp.kubernetes;
    let api_server = Map::new()
        .with("certSANs", certificate_names(spec, cp))
        .with_some("extraArgs", own_arguments(&cp.arguments.api_server_args))
        .with_some("extraVolumes", volumes(&cp.arguments.api_server_args))
        .with_some("extraEnvs", variables(env));
    document("ClusterConfiguration")
        .with("clusterName", spec.cluster.as_str())
        // With kubeadm's default it would ask the internet for a version.
        .with("kubernetesVersion", kubernetes.version.to_string())
        .with("controlPlaneEndpoint", spec.control_plane_endpoint())
        .with_some("imageRepository", kubernetes.images.image_repository.clone())
        // With kubeadm's RSA, keys and handshakes take a tenth of the processors' time in a formation.
        .with("encryptionAlgorithm", "ECDSA-P256")
        .with("networking", networking(kubernetes))
        .with("apiServer", api_server)
        .with_some("controllerManager", component(&cp.arguments.controller_manager_args, env))
        .with_some("scheduler", component(&cp.arguments.scheduler_args, env))
        .with_some("etcd", external_etcd(cp).or_else(|| local_etcd(cp, env)))
        .with_some("proxy", (!cp.setup.kube_proxy.enabled).then(|| Map::new().with("disabled", true)))
}

fn own_arguments(args: &BTreeMap<String, String>) -> Option<Yaml> {
    (!args.is_empty()).then(|| arguments(args.iter().map(|(name, value)| (name.as_str(), escaped(value)))))
}

/// Protects a flag's value from the kubelet, which expands `$$` and `$(NAME)` in a container's command. It keeps any
/// other `$`.
fn escaped(value: &str) -> String {
    let is_expanded = |at: usize| value[..at].ends_with('$') || value[at + 1..].starts_with(['$', '(']);
    let with_copy =
        |(at, char)| std::iter::repeat_n(char, if char == '$' && is_expanded(at) { 2 } else { 1 });
    value.char_indices().flat_map(with_copy).collect()
}

/// Variables of a component's process.
fn variables(env: &Environment) -> Option<Yaml> {
    let (name, value) = crate::render::emulated::ENVIRONMENT;
    env.emulated.then(|| arguments([(name, value.to_owned())]))
}

/// The section of a component; `None` where kubeadm's own settings are enough.
fn component(args: &BTreeMap<String, String>, env: &Environment) -> Option<Map> {
    (!args.is_empty() || env.emulated).then(|| {
        Map::new()
            .with_some("extraArgs", own_arguments(args))
            .with_some("extraVolumes", volumes(args))
            .with_some("extraEnvs", variables(env))
    })
}

/// The settings of etcd, which joining control planes read from the cluster, so that all members have the same flags.
fn local_etcd(cp: &ControlPlaneRole, env: &Environment) -> Option<Map> {
    let mut arguments = cp.arguments.etcd_args.clone();
    arguments.entry("quota-backend-bytes".to_owned()).or_insert_with(|| ETCD_QUOTA.to_string());
    Some(Map::new().with("local", component(&arguments, env)?))
}

/// The external etcd; without it kubeadm makes every control plane a member of a local one.
fn external_etcd(cp: &ControlPlaneRole) -> Option<Map> {
    let endpoints: Vec<String> = cp.etcd.as_ref()?.values().map(|ip| client_url(*ip)).collect();
    let external = Map::new()
        .with("endpoints", endpoints)
        .with("caFile", format!("{PKI}/etcd/ca.crt"))
        .with("certFile", format!("{ETCD_CLIENT_PAIR}.crt"))
        .with("keyFile", format!("{ETCD_CLIENT_PAIR}.key"));
    Some(Map::new().with("external", external))
}

/// Names and addresses for the API server's certificate. kubeadm adds the node's and the cluster's own by itself, but
/// neither 127.0.0.1 nor those of the other control planes.
fn certificate_names(spec: &NodeSpec, cp: &ControlPlaneRole) -> Vec<String> {
    let mut names = vec![spec.endpoint.host.to_string()];
    names.extend(spec.endpoint.vip.map(|vip| vip.to_string()));
    names.extend(["127.0.0.1".to_owned(), "localhost".to_owned()]);
    names.push(spec.address().to_string());
    names.extend(cp.peers.iter().map(ToString::to_string));
    names.extend(cp.settings.cert_sans.iter().map(ToString::to_string));
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// Returns all names in the API server's certificate, including those that kubeadm adds (`GetAPIServerAltNames`).
pub fn api_server_names(spec: &NodeSpec, cp: &ControlPlaneRole) -> Vec<String> {
    let networking = &cp.kubernetes.networking;
    let service = ["kubernetes", "kubernetes.default", "kubernetes.default.svc"].map(str::to_owned);
    let mut names: std::collections::BTreeSet<String> =
        certificate_names(spec, cp).into_iter().chain(service).collect();
    names.extend([spec.name.to_string(), format!("kubernetes.default.svc.{}", networking.dns_domain)]);
    names.extend(networking.services.net().hosts().next().map(|address| address.to_string()));
    names.into_iter().collect()
}

/// The KubeletConfiguration that joining nodes read from the cluster. It holds for all machines, which are of one
/// kind: virtual machines or system containers.
fn kubelet_configuration(kubernetes: &Kubernetes, env: &Environment) -> Map {
    let settings = &kubernetes.kubelet;
    // The operator's own thresholds take the place of ours.
    let eviction = env.container && settings.get("evictionHard").is_none();
    let ours = kubelet_document()
        // This is also kubeadm's default; it is explicit because containerd 1.7 does not report its driver to the
        // kubelet.
        .with("cgroupDriver", "systemd")
        .with_some("serverTLSBootstrap", kubernetes.host.kubelet_certificates.then_some(true))
        .with_some("failSwapOn", env.container.then_some(false))
        // The host chooses the cgroup version. From 1.35 on a kubelet refuses cgroup v1 by default.
        .with_some("failCgroupV1", env.container.then_some(false))
        .with_some("evictionHard", eviction.then(eviction_in_a_container));
    with_settings(ours, settings)
}

fn kubelet_document() -> Map {
    Map::new().with("apiVersion", "kubelet.config.k8s.io/v1beta1").with("kind", "KubeletConfiguration")
}

fn with_settings(document: Map, settings: &KubeletSettings) -> Map {
    settings.iter().fold(document, |map, (field, value)| map.with(field, value))
}

/// The file [`crate::paths::KUBELET_PATCH`] with this machine's own settings over the cluster's KubeletConfiguration;
/// `None` without such settings.
pub fn kubelet_patch(kubernetes: &Kubernetes) -> Option<String> {
    let own = &kubernetes.node.kubelet;
    (!own.is_empty()).then(|| documents([with_settings(kubelet_document(), own)]))
}

/// The folder of patches, which kubeadm applies in init and in join to what it read from the cluster.
pub(super) fn patches(kubernetes: &Kubernetes, env: &Environment) -> Option<Map> {
    let own = &kubernetes.node.kubelet;
    (!own.is_empty() || env.emulated).then(|| Map::new().with("directory", PATCHES))
}

/// Thresholds for a node in a system container, whose disk is the host's: a percentage of it does not show what is
/// left for this node. All signals are given, because a kubelet that is given one forgets its defaults of the others.
fn eviction_in_a_container() -> Map {
    Map::new()
        .with("imagefs.available", "1Gi")
        .with("imagefs.inodesFree", "5%")
        .with("memory.available", "100Mi")
        .with("nodefs.available", "1Gi")
        .with("nodefs.inodesFree", "5%")
}

fn kube_proxy_configuration(cp: &ControlPlaneRole, env: &Environment) -> Map {
    // Outside the first network namespace nf_conntrack_max cannot be written: 0 leaves it alone.
    let conntrack = env.container.then(|| Map::new().with("maxPerCore", 0).with("min", 0));
    let base = Map::new()
        .with("apiVersion", "kubeproxy.config.k8s.io/v1alpha1")
        .with("kind", "KubeProxyConfiguration")
        .with("clusterCIDR", cp.kubernetes.networking.pod_cidrs())
        .with_some("conntrack", conntrack);
    let defaults = kube_proxy_fields(&Setup::default());
    let fields = kube_proxy_fields(&cp.setup)
        .into_iter()
        .filter(|field| field.0 == "mode" || !defaults.contains(field));
    fields.fold(base, |map, (path, value)| match path.split_once('.') {
        Some((table, field)) => map.with(table, Map::new().with(field, value)),
        None => map.with(path, value),
    })
}

/// The address of this machine's API server. Without it kubeadm may take the VIP for the node's address
/// (kube-vip#741, kubeadm#2595).
fn local_endpoint(spec: &NodeSpec) -> Map {
    Map::new().with("advertiseAddress", spec.address().to_string()).with("bindPort", u64::from(API_SERVER))
}

fn registration(spec: &NodeSpec, kubernetes: &Kubernetes, env: &Environment) -> Map {
    let mut flags = vec![("node-ip", spec.node_ips())];
    flags.extend(kubernetes.host.external_cloud_provider.then(|| ("cloud-provider", "external".into())));
    if !kubernetes.node.labels.is_empty() {
        let labels: Vec<String> =
            kubernetes.node.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        flags.push(("node-labels", labels.join(",")));
    }
    // An empty list differs from a missing one, with which kubeadm taints a control plane.
    let taints = kubernetes.node.taints.as_ref().map(|taints| {
        let taint = |t: &crate::role::types::Taint| {
            let value = (!t.value.is_empty()).then(|| t.value.clone());
            Map::new().with("key", t.key.as_str()).with_some("value", value).with("effect", t.effect.as_str())
        };
        taints.iter().map(taint).collect::<Vec<Map>>()
    });
    let mut ignored = Vec::new();
    if env.container {
        // The kernel's configuration and the swap are the host's, and often cannot be seen.
        ignored.extend(["SystemVerification", "Swap"]);
    }
    if spec.control_plane().is_some_and(|cp| cp.etcd.is_some()) {
        // This check asks every member, but a majority is enough; kubeadm then only warns.
        ignored.push("ExternalEtcdVersion");
    }
    let ignored = (!ignored.is_empty()).then_some(ignored);
    Map::new()
        .with("name", spec.name.as_str())
        .with("criSocket", env.cri_socket.as_str())
        .with_some("taints", taints)
        .with("kubeletExtraArgs", arguments(flags))
        .with_some("ignorePreflightErrors", ignored)
        // This is also kubeadm's default; it is explicit because preloaded images depend on it.
        .with("imagePullPolicy", "IfNotPresent")
}

/// kubeadm's own timeouts, as parts of what the agent grants one kubeadm command: kubeadm should give up before it is
/// killed, as it knows what it waited for. With the agent's default of 900 s no part is below kubeadm's default.
pub(super) fn timeouts(env: &Environment) -> Map {
    Map::new()
        // Also the startupProbe of each static pod, which kubeadm's upgrade must find as it is here.
        .with("controlPlaneComponentHealthCheck", seconds(half(env).max(FOUR_MINUTES)))
        .with("discovery", seconds(third(env)))
        // kubeadm's default at most: an endpoint that is away costs it whole, and an upgrade tries ten times.
        .with("etcdAPICall", seconds(third(env).min(120)))
        .with("kubeletHealthCheck", seconds(third(env)))
        // From 1.36.1 on the first API server's start, too.
        .with("kubernetesAPICall", seconds(third(env).max(FOUR_MINUTES)))
        .with("tlsBootstrap", seconds(third(env)))
}

/// Seconds that kubeadm gives a component of the control plane by default to come up.
const FOUR_MINUTES: u64 = 240;

fn half(env: &Environment) -> u64 {
    (env.deadlines.kubeadm / 2).max(1)
}

fn third(env: &Environment) -> u64 {
    (env.deadlines.kubeadm / 3).max(1)
}

fn seconds(seconds: u64) -> String {
    format!("{seconds}s")
}
