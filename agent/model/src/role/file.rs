//! The role file as it is written and read: it has only what one node may know.
//!
//! `kindling render` serializes a [`RoleFile`], the agent reads one. The reader goes through
//! [`crate::text::input`] so that all mistakes are reported at once; the round trip is tested.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::components::Component;
use super::encryption::Key;
use super::first_shape::{self, Shape};
use super::host::HostSettings;
pub use super::keys::Pki;
use super::setup::Setup;
use super::shared::kubelet::{Scope, judge};
use super::shared::{
    Arguments, ControlPlaneSettings, Deadlines, Endpoint, EndpointKeys, Flannel, Images, KubeletSettings,
    Networking, NodeSettings, Passwords, Registry, Site, Snapshots, Time, VrrpSettings, WebProxies, flags,
    registries,
};
use super::types::*;
use crate::text::input::{Report, Section, Source};

/// The newest role file version this binary reads. Version 2 adds `[host]`, `[setup]` and etcd's metrics address.
/// Version 3 adds IPv6, DHCP and a VIP in another subnet. Version 4 adds `pki.ca_chain`, `[pki.trusted]`, the keys of
/// [`Site`], proxy credentials, `clusterDNS` and `adopted`.
pub const VERSION: i64 = 4;
/// The size limit of a role file, most of which is for manifests.
pub const MAX_ROLE_BYTES: u64 = 3 << 20;

/// The remedy for a mistake in a role file, which is not meant to be edited by hand.
const RENDER: &str = "the role file is generated: fix cluster.toml and run `kindling render` again";

/// One node's configuration and secrets. `kindling render` writes the file, and the agent reads it.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(title = "Kindling's role file", deny_unknown_fields))]
pub struct RoleFile {
    /// The version of this file's format.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = VERSION)))]
    pub version: i64,
    #[serde(skip)]
    pub shape: Shape,
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The node's host name, which is also the name of its Node object.
    pub name: DnsName,
    /// The node's role.
    pub role: RoleName,
    /// Whether the cluster still has nodes from before Kindling, whose VIP and kubeadm configuration this node leaves alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub adopted: bool,
    /// Whether the agent has removed the secrets that the node no longer needs after joining.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub scrubbed: bool,
    /// The version of kubeadm and the kubelet in the image.
    pub kubernetes: KubernetesVersion,
    /// The container runtime.
    pub runtime: RuntimeName,
    #[serde(flatten)]
    pub networking: Networking,
    #[serde(flatten)]
    pub images: Images,
    /// How flannel carries pod traffic between nodes.
    #[serde(skip_serializing_if = "Flannel::is_default")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub flannel: Flannel,
    /// The node's network settings.
    pub network: Network,
    #[cfg_attr(feature = "schema", schemars(with = "EndpointKeys"))]
    pub endpoint: Endpoint,
    /// The static addresses of all nodes by name, for /etc/hosts.
    pub hosts: BTreeMap<DnsName, Ipv4Addr>,
    /// The node's timeouts.
    #[cfg_attr(feature = "schema", schemars(default))]
    pub deadlines: Deadlines,
    /// The etcd snapshot settings, for nodes that run etcd.
    #[serde(skip_serializing_if = "Snapshots::is_default")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub snapshots: Snapshots,
    /// Settings for all kubelets in the cluster.
    #[serde(skip_serializing_if = "KubeletSettings::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub kubelet: KubeletSettings,
    /// Settings for this node's Node object and kubelet.
    #[serde(skip_serializing_if = "NodeSettings::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default, extend("additionalProperties" = false)))]
    pub node: NodeSettings,
    /// The operating system settings of a node that runs a kubelet.
    #[serde(skip_serializing_if = "HostSettings::is_default")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub host: HostSettings,
    /// What a control plane node provides to its components and to the cluster.
    #[serde(skip_serializing_if = "Setup::is_default")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub setup: Setup,
    /// Registries that have mirrors, a custom CA or credentials.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub registries: Vec<Registry>,
    /// The VRRP settings, for hosts that can own the VIP.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vrrp: Option<Vrrp>,
    /// The proxy settings, for hosts that run HAProxy or nginx.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// Settings for control plane nodes only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control_plane: Option<ControlPlane>,
    /// The external etcd cluster, for its members and for the control plane nodes that use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd: Option<Etcd>,
    /// The bootstrap token, for control plane nodes and workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<BootstrapToken>,
    /// When the token expires. Used only in error messages; the cluster decides whether the token is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_expires: Option<Timestamp>,
    /// Keys and certificates.
    pub pki: Pki,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Network {
    /// The node's IPv4 address with its prefix length, or the subnet in which it uses DHCP.
    pub address: NodeAddress,
    /// The node's IPv6 address with its prefix length.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address6: Option<HostAddress6>,
    #[serde(flatten)]
    pub time: Time,
    #[serde(flatten)]
    pub proxies: WebProxies,
    #[serde(flatten)]
    pub site: Site,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Vrrp {
    #[serde(flatten)]
    pub settings: VrrpSettings,
    /// The VRRP priority, 1 to 254. The healthy host with the highest priority owns the VIP.
    pub priority: u8,
    /// The addresses of the other hosts that can own the VIP.
    pub peers: Vec<Ipv4Addr>,
    /// The VRRP password for keepalived.
    pub password: Secret,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Proxy {
    /// The API servers behind the proxy.
    pub servers: BTreeMap<DnsName, Ipv4Addr>,
    /// The port of the HAProxy stats page and of the proxy's health check.
    pub stats_port: u16,
    /// The password of the HAProxy stats page. nginx has no stats page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stats_password: Option<Secret>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct ControlPlane {
    /// Whether the cluster was running when this seed was rendered. If so, the node joins it and never bootstraps a
    /// new cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub joins: bool,
    /// The addresses of the other control plane nodes.
    pub peers: Vec<Ipv4Addr>,
    #[serde(flatten)]
    pub settings: ControlPlaneSettings,
    #[serde(flatten)]
    pub arguments: Arguments,
}

/// An external etcd cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Etcd {
    /// The addresses of all members by name.
    pub members: BTreeMap<DnsName, Ipv4Addr>,
    /// Flags for this host's etcd member, without the leading dashes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub args: BTreeMap<String, String>,
}

impl RoleFile {
    /// Sets the lowest version that supports the content, so that an older image accepts the file if it can.
    pub fn with_lowest_version(self) -> Self {
        let mut etcd_flags = self
            .etcd
            .iter()
            .map(|it| &it.args)
            .chain(self.control_plane.iter().map(|it| &it.arguments.etcd_args));
        let is_first = self.host.is_default()
            && self.setup.is_default()
            && !etcd_flags.any(|flags| flags.contains_key("listen-metrics-urls"));
        let Network { address, address6, proxies, site, .. } = &self.network;
        let is_third = address.is_dhcp()
            || address6.is_some()
            || self.networking.pods6.is_some()
            || self.endpoint.vip.is_some_and(|vip| !address.subnet().contains(&vip))
            || !self.setup.kubelets.values().all(KubeletAddresses::is_single);
        let is_fourth = self.adopted
            || self.pki.ca_chain.is_some()
            || !self.pki.trusted.is_empty()
            || *site != Site::default()
            || proxies.proxy_username.is_some()
            || [&self.kubelet, &self.node.kubelet].iter().any(|it| it.get("clusterDNS").is_some());
        let version = if is_fourth {
            4
        } else if is_third {
            3
        } else if is_first {
            1
        } else {
            2
        };
        Self { version, ..self }
    }

    /// The text that [`RoleFile::parse`] reads back.
    pub fn to_toml(&self) -> String {
        const REPRESENTABLE: &str = "TOML supports every type in a role file";
        let mut body = toml::to_string(self).expect(REPRESENTABLE);
        if let Shape::First { first } = self.shape {
            let mut table = body.parse().expect(REPRESENTABLE);
            first_shape::convert(&mut table, first);
            body = table.to_string();
        }
        format!("# Written by `kindling render`. It holds secrets: keep it 0600.\n{body}")
    }

    /// Removes the secrets that a machine no longer needs after its join: a control plane's keys are then in
    /// /etc/kubernetes/pki. The CA key of an external etcd stays, because it is only here, and so do the passwords of
    /// haproxy's page and of registries.
    pub fn scrub(self) -> Self {
        let keeps_etcd_key = self.etcd.is_some();
        Self {
            scrubbed: true,
            token: None,
            token_expires: None,
            vrrp: self.vrrp.map(|vrrp| Vrrp { password: Secret::new("scrubbed"), ..vrrp }),
            pki: Pki {
                ca_key: None,
                front_proxy_ca_key: None,
                sa_key: None,
                etcd_ca_key: self.pki.etcd_ca_key.filter(|_| keeps_etcd_key),
                ..self.pki
            },
            ..self
        }
    }

    pub fn parse(source: Source) -> Result<(Self, Report), Report> {
        crate::text::input::read(source, read)
    }

    /// Whether a text, which may have mistakes, is a role file and not a cluster file. `None` where no key shows it.
    pub fn is_in(text: &str) -> Option<bool> {
        let keys = crate::text::input::top_keys(text);
        if keys.contains("nodes") {
            return Some(false);
        }
        ["role", "pki"].iter().any(|key| keys.contains(*key)).then_some(true)
    }
}

pub(super) fn read(root: &mut Section<'_, '_>) -> Option<RoleFile> {
    let version: Option<i64> = root.required_secret("version", RENDER);
    match version {
        Some(version) if version > VERSION => {
            root.error(
                "version",
                format!("the role file has version {version}, but this agent supports only versions up to {VERSION}"),
                "bake the image with a newer Kindling, or render the seed with the Kindling version in the image",
            );
        }
        Some(version) if version < 1 => root.error("version", "must be at least 1", RENDER),
        _ => {}
    }
    let findings = root.findings();
    // The agent of the first shape accepted values that are refused today. A node that runs with them must still boot.
    let is_first_shape = first_shape::matches(findings);
    let cluster = root.required("cluster", RENDER);
    let name = root.required("name", RENDER);
    let role = root.required("role", RENDER);
    let adopted = root.optional("adopted", RENDER);
    let scrubbed = root.optional("scrubbed", RENDER);
    let kubernetes = root.required("kubernetes", RENDER);
    let runtime = root.required("runtime", RENDER);
    let networking = findings.lenient_if(is_first_shape, || Networking::read(root));
    let images = Images::read(root);
    let flannel = Flannel::read(root, &images);
    let network = root.required_section("network", RENDER).and_then(read_network);
    let mut proxy = root.section("proxy");
    let kind = proxy.as_mut().filter(|_| is_first_shape).and_then(|proxy| proxy.required("kind", RENDER));
    let endpoint = root.required_section("endpoint", RENDER).and_then(|section| {
        let keys = if is_first_shape {
            EndpointKeys::read_first_shape(section, kind)
        } else {
            EndpointKeys::read(section)
        };
        keys.whole()
    });
    let hosts = root.required("hosts", RENDER).map(Ipv4::by_name);
    let deadlines = findings.lenient_if(is_first_shape, || Deadlines::read(root));
    let snapshots = Snapshots::read(root, Passwords::Here);
    let kubelet = KubeletSettings::read(root, "kubelet", Scope::Cluster, kubernetes);
    let node = if is_first_shape {
        findings.lenient_if(true, || NodeSettings::read(root, name.as_ref(), role, kubernetes))
    } else {
        root.section("node")
            .map(|section| read_node(section, name.as_ref(), role, kubernetes))
            .unwrap_or_default()
    };
    if let (Some(version), Some(runtime)) = (kubernetes, runtime) {
        for conflict in judge(&kubelet, &node.kubelet, version, runtime, root.findings(), "node.kubelet") {
            conflict.report(root.findings(), "kubelet", "node.kubelet");
        }
    }
    let repository = images.image_repository.as_deref();
    let registries =
        findings.lenient_if(is_first_shape, || registries(root, Passwords::Here, runtime, repository));
    let vrrp = root.section("vrrp").map(|section| read_vrrp(section, cluster.as_ref()));
    let proxy = proxy.map(|section| read_proxy(section, endpoint.as_ref()));
    let mut control_plane = root.section("control_plane");
    let shape = if is_first_shape {
        let first = control_plane.as_mut().and_then(|section| section.required("first", RENDER));
        Shape::First { first: first.unwrap_or_default() }
    } else {
        Shape::Current
    };
    let (control_plane, etcd) = findings.lenient_if(is_first_shape, || {
        let control_plane = control_plane.map(|section| read_control_plane(section, kubernetes));
        (control_plane, root.section("etcd").map(|section| read_etcd(section, kubernetes)))
    });
    let host = root.section("host").map(|section| HostSettings::read(section, RENDER)).unwrap_or_default();
    let setup: Setup = root.optional("setup", RENDER).unwrap_or_default();
    if !setup.encryption.keys.iter().all(Key::is_valid) {
        root.error("setup", "an encryption key is not 32 bytes in base64", RENDER);
    }
    let token = root.optional_secret("token", RENDER);
    let token_expires = root.optional_secret("token_expires", RENDER);
    let pki = root.required_section("pki", RENDER).and_then(|section| Pki::read(section, RENDER));
    Some(RoleFile {
        version: version?,
        shape,
        cluster: cluster?,
        name: name?,
        role: role?,
        adopted: adopted.unwrap_or_default(),
        scrubbed: scrubbed.unwrap_or_default(),
        kubernetes: kubernetes?,
        runtime: runtime?,
        networking,
        images,
        flannel,
        network: network?,
        endpoint: endpoint?,
        hosts: hosts?,
        deadlines,
        snapshots,
        kubelet,
        node,
        host,
        setup,
        registries,
        vrrp: flip(vrrp)?,
        proxy: flip(proxy)?,
        control_plane: flip(control_plane)?,
        etcd: flip(etcd)?,
        token,
        token_expires,
        pki: pki?,
    })
}

/// Makes the whole file wrong if an optional table is wrong, and not if it is missing.
fn flip<T>(value: Option<Option<T>>) -> Option<Option<T>> {
    match value {
        None => Some(None),
        Some(inner) => inner.map(Some),
    }
}

fn read_network(mut s: Section<'_, '_>) -> Option<Network> {
    let address = s.required("address", RENDER);
    let address6 = s.optional("address6", RENDER);
    let time = Time::read(&mut s);
    let proxies = WebProxies::read(&mut s, Passwords::Here);
    let site = Site::read(&mut s);
    s.finish();
    Some(Network { address: address?, address6, time, proxies, site })
}

fn read_node(
    mut s: Section<'_, '_>,
    name: Option<&DnsName>,
    role: Option<RoleName>,
    version: Option<KubernetesVersion>,
) -> NodeSettings {
    let settings = NodeSettings::read(&mut s, name, role, version);
    s.finish();
    settings
}

fn read_vrrp(mut s: Section<'_, '_>, cluster: Option<&ClusterName>) -> Option<Vrrp> {
    let settings = VrrpSettings::read(&mut s, cluster);
    let priority = s.required("priority", RENDER);
    let peers = s.required("peers", RENDER).map(Ipv4::list);
    let password = read_password(&mut s, "password", VRRP_PASSWORD, RENDER);
    s.finish();
    Some(Vrrp { settings: settings?, priority: priority?, peers: peers?, password: password? })
}

fn read_proxy(mut s: Section<'_, '_>, endpoint: Option<&Endpoint>) -> Option<Proxy> {
    let servers = s.required("servers", RENDER).map(Ipv4::by_name);
    let stats_port = s.required("stats_port", RENDER);
    const STATS: &str = "stats_password";
    let has_page = endpoint.is_some_and(|endpoint| endpoint.proxy == ProxyKind::Haproxy);
    let stats_password =
        if has_page || s.has(STATS) { read_password(&mut s, STATS, STATS_PASSWORD, RENDER) } else { None };
    s.finish();
    Some(Proxy { servers: servers?, stats_port: stats_port?, stats_password })
}

fn read_control_plane(mut s: Section<'_, '_>, version: Option<KubernetesVersion>) -> Option<ControlPlane> {
    let joins = s.optional("joins", RENDER);
    let peers = s.required("peers", RENDER).map(Ipv4::list);
    let settings = ControlPlaneSettings::read(&mut s);
    let arguments = Arguments::read(&mut s, version);
    s.finish();
    Some(ControlPlane { joins: joins.unwrap_or_default(), peers: peers?, settings, arguments })
}

fn read_etcd(mut s: Section<'_, '_>, version: Option<KubernetesVersion>) -> Option<Etcd> {
    let members = s.required("members", RENDER).map(Ipv4::by_name);
    let args = s.section("args").map(|args| flags(Component::Etcd, version, args));
    s.finish();
    Some(Etcd { members: members?, args: args.unwrap_or_default() })
}
