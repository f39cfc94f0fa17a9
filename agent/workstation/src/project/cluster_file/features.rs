//! The optional keys that become the role files' `[host]` and `[setup]` tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::content::{self, FileTable, ManifestFacts, ManifestTable, Reading};
use super::hardening::set_default;
use super::host_keys::HostKeys;
use super::metallb::Metallb;
use super::network::Network;
use super::node::Node;
use super::security::Security;
use model::ports::ETCD_METRICS;
use model::role::encryption::{Encryption, Key};
use model::role::host::HostSettings;
use model::role::manifest::Manifest;
use model::role::setup::{File, Setup};
use model::role::shared::{Arguments, Images, KubeProxy, KubeletSettings};
use model::role::types::KubeletAddresses;
use model::text::input::Section;

#[derive(Debug, Default, JsonSchema)]
pub struct Features {
    /// Whether a cloud controller manager initializes the Nodes.
    #[schemars(default, example = &"external", extend(
        "x-source" = "https://kubernetes.io/docs/tasks/administer-cluster/running-cloud-controller/"
    ))]
    pub cloud_provider: CloudProvider,

    /// Paths that component flags may refer to, because a package in your image provides the files.
    #[schemars(default, example = ["/usr/share/ca-certificates/example/root.crt"])]
    pub image_files: Vec<String>,

    #[schemars(flatten)]
    pub host: HostKeys,

    #[schemars(with = "Option<Security>")]
    pub security: Security,

    /// Files for the API server, the controller manager and the scheduler. A flag refers to a file as
    /// /etc/kubernetes/files/NAME. Together, the files may have 384 KiB.
    #[schemars(with = "Option<Vec<FileTable>>")]
    pub files: Vec<File>,

    /// Kubernetes manifests to apply server-side, after the add-ons. Each may have 16 MiB, and all together 1 MiB after
    /// compression.
    #[schemars(with = "Option<Vec<ManifestTable>>")]
    pub manifests: Vec<Manifest>,

    #[schemars(skip)]
    pub manifest_facts: ManifestFacts,

    #[schemars(with = "Option<KubeProxy>")]
    pub kube_proxy: KubeProxy,

    pub metallb: Option<Metallb>,

    #[schemars(with = "Option<Metrics>")]
    pub metrics: Metrics,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CloudProvider {
    /// The kubelets initialize their Nodes.
    #[default]
    None,
    /// A new Node stays tainted until the provider that you install, such as vSphere's, has initialized it.
    External,
}

/// The addresses on which components serve their metrics, over HTTP and without authentication.
#[derive(Debug, Default, JsonSchema)]
#[schemars(deny_unknown_fields, default)]
pub struct Metrics {
    /// The address for etcd's port 2381.
    #[schemars(example = &"0.0.0.0")]
    pub etcd: MetricsAddress,
    /// The address for kube-proxy's port 10249. CIS 4.3.1 requires the default.
    #[schemars(example = &"0.0.0.0")]
    pub kube_proxy: MetricsAddress,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MetricsAddress {
    /// Only the node itself can read the metrics.
    #[default]
    #[serde(rename = "127.0.0.1")]
    Loopback,
    /// Prometheus, and anyone else who can reach the node, can read the metrics.
    #[serde(rename = "0.0.0.0")]
    All,
}

impl Metrics {
    fn read(mut s: Section<'_, '_>) -> Self {
        let [etcd, kube_proxy] = ["etcd", "kube_proxy"]
            .map(|key| s.optional(key, "use \"127.0.0.1\" or \"0.0.0.0\"").unwrap_or_default());
        s.finish();
        Self { etcd, kube_proxy }
    }
}

impl Features {
    pub fn read(root: &mut Section<'_, '_>, reading: Reading<'_>, images: &Images) -> Self {
        let mut manifest_facts = ManifestFacts::default();
        Self {
            cloud_provider: root
                .optional("cloud_provider", "use \"external\" or \"none\"")
                .unwrap_or_default(),
            image_files: root.optional("image_files", "use a list of absolute paths").unwrap_or_default(),
            host: HostKeys::read(root, reading),
            security: root.section("security").map(Security::read).unwrap_or_default(),
            files: content::files(root, reading),
            manifests: content::manifests(root, reading, &mut manifest_facts),
            manifest_facts,
            kube_proxy: KubeProxy::read(root, images),
            metallb: root.section("metallb").map(Metallb::read),
            metrics: root.section("metrics").map(Metrics::read).unwrap_or_default(),
        }
    }

    /// Adds the flags, kubelet settings and files that the keys stand for.
    pub fn expand(&mut self, arguments: &mut Arguments, kubelet: &mut KubeletSettings) {
        self.security.expand(arguments, kubelet, &mut self.files);
        if self.metrics.etcd == MetricsAddress::All {
            set_default(
                &mut arguments.etcd_args,
                "listen-metrics-urls",
                &format!("http://0.0.0.0:{ETCD_METRICS}"),
            );
        }
    }

    /// Returns the settings that all nodes with a kubelet share.
    pub fn host_settings(&self) -> HostSettings {
        self.host.add_to(HostSettings {
            external_cloud_provider: self.cloud_provider == CloudProvider::External,
            kubelet_certificates: self.security.kubelet_certificates,
            file_modes: self.security.file_modes,
            ..HostSettings::default()
        })
    }

    /// The result has placeholders for the encryption keys and the secret files.
    pub fn into_setup(self, nodes: &[Node], network: &Network) -> Setup {
        let Security { delete_bootstrap_tokens, kubelet_certificates, encrypt_secrets, .. } = self.security;
        let kubelets = nodes
            .iter()
            .filter(|it| it.role.runs_kubelet() && (delete_bootstrap_tokens || kubelet_certificates));
        let addresses = |node: &Node| KubeletAddresses {
            ipv4: network.dhcp_range_of(node).unwrap_or(node.address.ip().into()),
            ipv6: node.address6.map(|it| it.ip()),
        };
        Setup {
            delete_bootstrap_tokens,
            kube_proxy_metrics: self.metrics.kube_proxy == MetricsAddress::All,
            kube_proxy: self.kube_proxy,
            kubelets: kubelets.map(|it| (it.name.clone(), addresses(it))).collect(),
            encryption: Encryption {
                encrypts: encrypt_secrets,
                keys: Vec::from_iter(encrypt_secrets.then(Key::placeholder)),
            },
            files: self.files,
            manifests: self.manifests.into_iter().chain(self.metallb.map(|it| it.manifest(nodes))).collect(),
        }
    }
}
