//! The cluster file as it was read: any value may be missing, so that one mistake does not hide another.
//!
//! The comments and attributes of these types document the file: `kindling explain`, the JSON Schema and
//! `docs/cluster-file.md` are generated from them. `x-default` describes a default that depends on other keys, and
//! `x-source` links to the origin of a rule. Keys that depend on each other are checked in [`super::check`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use schemars::{JsonSchema, Schema};
use serde_json::json;

use super::content::Reading;
use super::features::Features;
use super::network::NetworkDraft;
use super::node::{self, NodeDraft};
use super::placement::{self, Libvirt, Proxmox, Vsphere};
use super::pool::{self, Pool};
use super::subnets::NodeSubnet;
use model::role::shared::kubelet::{Scope, with_meanings};
use model::role::shared::{
    Arguments, ControlPlaneSettings, Deadlines, EndpointKeys, Flannel, Images, KubeletSettings, Networking,
    Passwords, Registry, Snapshots, VrrpSettings, registries,
};
use model::role::types::*;
use model::text::input::Section;

/// The newest cluster file version this binary reads.
pub const VERSION: i64 = 1;

/// Describes one Kubernetes cluster, without its secrets. `kindling check` validates the file, and `kindling render`
/// generates a seed for each node.
#[derive(Debug, Default, JsonSchema)]
#[schemars(title = "Kindling's cluster.toml", deny_unknown_fields)]
pub struct Draft {
    /// The file format version (not the cluster version).
    #[schemars(required, range(min = 1, max = VERSION), example = VERSION)]
    pub version: Option<i64>,

    /// The cluster name: a single DNS label. It is used in file names and VM names. The default MAC addresses and the
    /// default VRRP router ID are derived from it.
    #[schemars(required, example = &"mycluster", extend("x-source" = "RFC 1123, section 2.1"))]
    pub name: Option<ClusterName>,

    /// The Kubernetes version baked into the image: v1.32 to v1.38. The agent rejects an image whose kubeadm has a
    /// different minor version. A different patch version causes a warning, because a new cluster would have to pull
    /// the container images of that version.
    #[schemars(required, example = &"v1.37.4", extend(
        "x-source" = "https://kubernetes.io/releases/version-skew-policy/"
    ))]
    pub kubernetes: Option<KubernetesVersion>,

    /// The container runtime.
    #[schemars(example = &"containerd", extend(
        "default" = "containerd",
        "x-source" = "https://kubernetes.io/docs/setup/production-environment/container-runtimes/"
    ))]
    pub runtime: Option<RuntimeName>,

    /// Whether Kindling is still taking over an existing kubeadm cluster. `kindling adopt` sets this key. Seeds can then
    /// only join, new nodes leave the VIP to the old keepalived, and no rollout starts. Remove the key when `kindling status`
    /// shows that no old node is left.
    #[schemars(default, example = true)]
    pub adopted: bool,

    #[schemars(flatten)]
    pub networking: Networking,

    #[schemars(flatten)]
    pub images: Images,

    #[schemars(flatten)]
    pub control_plane: ControlPlaneSettings,

    #[schemars(flatten)]
    pub arguments: Arguments,

    #[schemars(flatten)]
    pub features: Features,

    /// Kubelet settings for all nodes. The keys are KubeletConfiguration field names, such as `kubeReserved`,
    /// `evictionHard`, `maxPods`, `shutdownGracePeriod` and `containerLogMaxSize`. `kubeadm init` stores them in the
    /// cluster's KubeletConfiguration, which nodes read when they join. `kindling apply` changes them in
    /// a running cluster. Fields that Kindling or kubeadm manages, such as `cgroupDriver` and `clusterDomain`, are
    /// rejected.
    #[schemars(with = "Option<KubeletSettings>", example = json!({ "maxPods": 200, "kubeReserved": { "memory": "500Mi" } }), transform = with_meanings, extend(
        "default" = {},
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubelet-config.v1beta1/"
    ))]
    pub kubelet: KubeletSettings,

    #[schemars(required)]
    pub endpoint: Option<EndpointKeys>,

    pub vrrp: Option<VrrpSettings>,

    #[schemars(required, transform = without("proxy_password", "/properties"))]
    pub network: Option<NetworkDraft>,

    #[schemars(with = "Option<Flannel>")]
    pub flannel: Flannel,

    #[schemars(with = "Option<Deadlines>")]
    pub deadlines: Deadlines,

    #[schemars(with = "Option<Snapshots>", transform = without("secret_key", "/properties/s3/properties"))]
    pub snapshots: Snapshots,

    /// Container registries that need mirrors, a custom CA or credentials. Add one `[[registries]]` table per registry.
    #[schemars(with = "Option<Vec<Registry>>", transform = without("password", "/items/properties"))]
    pub registries: Vec<Registry>,

    pub vsphere: Option<Vsphere>,

    pub libvirt: Option<Libvirt>,

    pub proxmox: Option<Proxmox>,

    /// The nodes, keyed by name. The name is used as the host name and the Kubernetes Node name, so it must be a
    /// lower-case DNS name of at most 63 characters. At least one control plane
    /// node is required. Three control plane nodes tolerate one failure, and five tolerate two.
    #[schemars(required, with = "BTreeMap<DnsName, NodeDraft>", extend(
        "minProperties" = 1,
        "propertyNames" = { "maxLength": 63 },
        "x-source" = "https://kubernetes.io/docs/concepts/overview/working-with-objects/names/"
    ))]
    pub nodes: Option<Vec<NodeDraft>>,

    /// Pools of equal workers, keyed by name. Each pool expands into ordinary nodes.
    #[schemars(with = "Option<BTreeMap<ClusterName, Pool>>")]
    #[expect(dead_code, reason = "only the schema uses this field; the workers are part of `nodes`")]
    pub pools: (),
}

impl Draft {
    /// Reads the whole file, and validates each value in isolation.
    pub fn read(root: &mut Section<'_, '_>, reading: Reading<'_>) -> Self {
        let file_version = root.required_secret("version", "add version = 1 as the first line");
        let name: Option<ClusterName> =
            root.required("name", "specify a cluster name; it is used in file names and VM names");
        let kubernetes: Option<KubernetesVersion> = root
            .required("kubernetes", "specify the Kubernetes version baked into the image, such as v1.37.4");
        let runtime = root.optional("runtime", "specify \"containerd\", \"docker\" or \"crio\"");
        let images = Images::read(root);
        let mut draft = Self {
            pools: (),
            adopted: root.optional("adopted", "use true or false").unwrap_or_default(),
            version: file_version,
            kubernetes,
            runtime,
            networking: Networking::read(root),
            control_plane: ControlPlaneSettings::read(root),
            arguments: Arguments::read(root, kubernetes),
            kubelet: KubeletSettings::read(root, "kubelet", Scope::Cluster, kubernetes),
            endpoint: root
                .required_section(
                    "endpoint",
                    "add an [endpoint] table with the API server address (keys: by, vip, host)",
                )
                .map(EndpointKeys::read),
            vrrp: root.section("vrrp").and_then(|section| read_vrrp(section, name.as_ref())),
            network: root
                .required_section(
                    "network",
                    "add a [network] table with the shared network settings (keys: gateway, dns, ntp)",
                )
                .map(NetworkDraft::read),
            flannel: Flannel::read(root, &images),
            deadlines: Deadlines::read(root),
            features: Features::read(root, reading, &images),
            snapshots: Snapshots::read(root, Passwords::Elsewhere),
            registries: root.findings().lenient_if(reading.lenient, || {
                registries(root, Passwords::Elsewhere, runtime, images.image_repository.as_deref())
            }),
            vsphere: root.section("vsphere").map(placement::read_vsphere),
            libvirt: root.section("libvirt").map(placement::read_libvirt),
            proxmox: root.section("proxmox").map(placement::read_proxmox),
            nodes: root
                .required_section(
                    "nodes",
                    "list the nodes in a [nodes] table: NAME = { role = ..., address = ... }",
                )
                .map(|section| node::read(section, kubernetes, reading)),
            name,
            images,
        };
        let workers = root.section("pools").map(|section| pool::read(section, kubernetes, reading));
        if let Some((nodes, workers)) = draft.nodes.as_mut().zip(workers) {
            nodes.extend(workers);
        }
        match draft.version {
            Some(VERSION) | None => {}
            Some(version) if version > VERSION => root.error(
                "version",
                format!("cluster file version {version} is not supported: this kindling binary supports up to version {VERSION}"),
                "upgrade kindling",
            ),
            Some(_) => root.error("version", "the version must be at least 1", "set version = 1"),
        }
        draft
    }

    /// Returns the subnet that most nodes are in, among those that `[[network.subnets]]` does not list.
    pub fn main_subnet(&self) -> Option<Ipv4Net> {
        let listed = self.subnets(None);
        let of_nodes = self.nodes.iter().flatten().filter_map(|node| Some(node.address?.subnet()));
        let subnets =
            Vec::from_iter(of_nodes.filter(|net| listed.iter().all(|(_, it)| it.cidr.net() != *net)));
        let gateway = self.network.as_ref().and_then(|network| network.gateway);
        let mut counts = BTreeMap::<Ipv4Net, usize>::new();
        subnets.iter().for_each(|net| *counts.entry(*net).or_default() += 1);
        // A subnet with the gateway takes precedence. In a tie, the first in the file wins.
        let rank = |net: &&Ipv4Net| (gateway.is_some_and(|it| net.contains(&it)), counts[*net]);
        subnets.iter().rev().max_by_key(rank).copied()
    }

    /// See [`NetworkDraft::all_subnets`].
    pub fn subnets(&self, main: Option<Ipv4Net>) -> Vec<(String, NodeSubnet)> {
        self.network.iter().flat_map(|network| network.all_subnets(main)).collect()
    }

    pub fn node_at(&self, ip: Ipv4Addr) -> Option<&NodeDraft> {
        self.nodes.iter().flatten().find(|n| n.address.is_some_and(|address| address.ip() == ip))
    }

    pub fn node_named(&self, name: &DnsName) -> Option<&NodeDraft> {
        self.nodes.iter().flatten().find(|n| n.name == *name)
    }

    pub fn holder_of(&self, ip: Ipv4Addr) -> Option<&DnsName> {
        self.node_at(ip).map(|n| &n.name)
    }
}

fn read_vrrp(mut s: Section<'_, '_>, cluster: Option<&ClusterName>) -> Option<VrrpSettings> {
    let settings = VrrpSettings::read(&mut s, cluster);
    s.finish();
    settings
}

/// Removes a key from the schema of a table, because its value belongs in secrets.toml.
fn without(key: &'static str, properties: &'static str) -> impl FnMut(&mut Schema) {
    move |schema| {
        if let Some(properties) = schema.pointer_mut(properties).and_then(|p| p.as_object_mut()) {
            properties.remove(key);
        }
    }
}
