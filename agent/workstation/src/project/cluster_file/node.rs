//! `[nodes]`: the nodes, from their tables in the file to the validated [`Node`]. A key that only the workstation
//! needs is described, read and given its default in this file.

use ipnet::Ipv4Net;
use schemars::{JsonSchema, Schema};
use serde_json::json;

use super::cards::{Card, CardDraft};
use super::content::Reading;
use super::disks::DataDisk;
use super::host_keys::HostKeys;
use super::place::Place;
use super::placement::OwnSize;
use model::role::shared::NodeSettings;
use model::role::shared::kubelet::with_types;
use model::role::types::*;
use model::text::input::Section;

/// The settings of one node.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, transform = with_kubelet_types, example = json!({ "role": "control-plane", "address": "10.0.0.11/24" }))]
pub struct NodeDraft {
    #[schemars(skip)]
    pub name: DnsName,

    #[schemars(skip)]
    pub pool: Option<String>,

    /// The role of the node.
    #[schemars(required, example = &"control-plane", extend(
        "x-source" = "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/ha-topology/"
    ))]
    pub role: Option<RoleName>,

    /// The IPv4 address of the node, with the subnet prefix length. A worker may use `"dhcp"` instead.
    #[schemars(required, example = &"10.0.0.11/24", transform = or_dhcp)]
    pub address: Option<HostAddress>,

    #[schemars(skip)]
    pub dhcp: bool,

    /// The subnet of a worker with `address = "dhcp"`: the `cidr` of a table in `[[network.subnets]]`.
    #[schemars(example = &"10.0.1.0/24", extend("x-default" = "the main subnet", "x-whole-example" = format!("[nodes]\nw1 = {{ role = \"worker\", address = \"dhcp\", subnet = \"10.0.1.0/24\" }}\n\n{}", super::subnets::DHCP_EXAMPLE)))]
    pub subnet: Option<Subnet>,

    /// The IPv6 address of the node, with the subnet prefix length. In a dual-stack cluster, every control plane node
    /// and worker needs one. SLAAC and DHCPv6 are not supported.
    #[schemars(example = &"fd00::11/64", extend("x-default" = "none"))]
    pub address6: Option<HostAddress6>,

    /// The MAC address of the primary network interface, which gets the node address. Assign the same MAC address to
    /// the VM.
    #[schemars(example = &"52:54:00:12:34:56", extend(
        "x-default" = "the prefix 52:54:00 (with [vsphere], VMware's static prefix 00:50:56) and three bytes derived from the cluster and node names"
    ))]
    pub mac: Option<MacAddress>,

    #[schemars(flatten)]
    pub size: OwnSize,

    #[schemars(flatten)]
    pub place: Place,

    /// Additional network interfaces (NICs), for example for a storage network. The default route stays on the primary
    /// interface.
    #[schemars(default, example = json!([{ "link": "storage", "address": "10.1.0.11/24" }]), extend(
        "x-source" = "https://docs.cloud-init.io/en/latest/reference/network-config-format-v2.html"
    ))]
    pub cards: Vec<CardDraft>,

    /// Data disks, which are mounted before the kubelet starts. A disk is formatted only if it is blank.
    #[schemars(default, example = json!([{ "serial": "data1", "mount": format!("{}/data", model::paths::MOUNTS), "size_gb": 100 }]))]
    pub disks: Vec<DataDisk>,

    #[schemars(flatten)]
    pub host: HostKeys,

    #[schemars(flatten)]
    pub settings: NodeSettings,
}

/// A validated node of the cluster file.
#[derive(Debug, Clone)]
pub struct Node {
    pub name: DnsName,
    /// The pool that the node belongs to.
    pub pool: Option<String>,
    pub role: RoleName,
    pub size: OwnSize,
    pub place: Place,
    pub address: NodeAddress,
    pub address6: Option<HostAddress6>,
    /// As in the file, or derived from the cluster's and the node's name.
    pub mac: MacAddress,
    pub disks: Vec<DataDisk>,
    pub host: HostKeys,
    pub cards: Vec<Card>,
    pub settings: NodeSettings,
}

/// The value of `address`. `None` stands for DHCP.
#[derive(serde::Deserialize)]
#[serde(try_from = "String")]
struct StaticOrDhcp(Option<HostAddress>);

impl TryFrom<String> for StaticOrDhcp {
    type Error = InvalidValue;
    fn try_from(text: String) -> Result<Self, InvalidValue> {
        (text != "dhcp" && text != "DHCP").then(|| text.parse()).transpose().map(Self)
    }
}

fn or_dhcp(schema: &mut Schema) {
    let pattern = schema.get("pattern").and_then(|it| it.as_str()).unwrap_or_default();
    schema.insert("pattern".into(), format!("^(dhcp|DHCP)$|{pattern}").into());
}

impl NodeDraft {
    /// Returns the node's IPv4 subnet. `main` is the main subnet.
    pub fn cidr(&self, main: Option<Ipv4Net>) -> Option<Ipv4Net> {
        if self.dhcp { self.subnet.map(|it| it.net()).or(main) } else { self.address.map(|it| it.subnet()) }
    }

    /// The dotted path of the node's table.
    pub fn path(&self) -> String {
        self.pool.as_ref().map_or_else(|| format!("nodes.{}", self.name), |pool| format!("pools.{pool}"))
    }

    /// The dotted path of one of its keys. A pool has `addresses` in place of `address`.
    pub fn key(&self, key: &str) -> String {
        let key = if self.pool.is_some() { &key.replace("address", "addresses") } else { key };
        format!("{}.{key}", self.path())
    }

    fn read(
        name: Option<DnsName>,
        version: Option<KubernetesVersion>,
        mut s: Section<'_, '_>,
        reading: Reading<'_>,
    ) -> Option<Self> {
        let role = s.required("role", "specify \"control-plane\", \"worker\", \"load-balancer\" or \"etcd\"");
        let address: Option<StaticOrDhcp> =
            s.required("address", "specify the node address with its prefix length, such as 10.0.0.101/24");
        let (dhcp, address) = (matches!(address, Some(StaticOrDhcp(None))), address.and_then(|it| it.0));
        let subnet = s.optional("subnet", "specify the `cidr` of a table in [[network.subnets]]");
        let address6 = s.optional(
            "address6",
            "specify a static IPv6 address with its prefix length, such as fd00::11/64",
        );
        let mac = s.optional(
            "mac",
            "specify the MAC address of the VM's network interface, such as 52:54:00:12:34:56",
        );
        let cards = s.sections("cards").into_iter().map(CardDraft::read).collect();
        let (size, place) = (OwnSize::read(&mut s), Place::read(&mut s));
        let settings = NodeSettings::read(&mut s, name.as_ref(), role, version);
        let (disks, host) = (DataDisk::read_all(&mut s), HostKeys::read(&mut s, reading));
        // Release 0.1.0 had this key. It is read only if present, so errors never suggest it.
        if s.has("first") && s.optional::<bool>("first", "remove this key").is_some() {
            s.warning(
                "first",
                "this key has no effect: the control plane nodes bootstrap the cluster together",
                "remove this key",
            );
        }
        s.finish();
        Some(Self {
            name: name?,
            pool: None,
            size,
            place,
            role,
            address,
            dhcp,
            subnet,
            address6,
            mac,
            cards,
            disks,
            host,
            settings,
        })
    }
}

/// Reads `[nodes]`, for kubelets of this version if it could be read.
pub fn read(
    mut s: Section<'_, '_>,
    version: Option<KubernetesVersion>,
    reading: Reading<'_>,
) -> Vec<NodeDraft> {
    let mut nodes = Vec::new();
    for key in s.keys() {
        let name = key.parse::<DnsName>();
        if let Err(message) = &name {
            s.error(&key, message.clone(), "rename the node; the name must be a valid Kubernetes Node name");
        } else if name.as_ref().is_ok_and(DnsName::is_localhost) {
            s.error(
                &key,
                "this name resolves to the loopback address, so other nodes cannot use it to reach this node",
                "choose another name",
            );
        } else if key.len() > 63 {
            s.error(
                &key,
                "the node name is longer than 63 characters, the limit for the kernel host name and the Node label",
                "choose a shorter name",
            );
        }
        let Some(section) = s.section(&key) else { continue };
        if let Some(node) = NodeDraft::read(name.ok(), version, section, reading) {
            nodes.push(node);
        }
    }
    nodes
}

impl NodeDraft {
    /// Returns the node with its defaults. `None` only if a problem has been reported.
    pub fn whole(self, main: Ipv4Net) -> Option<Node> {
        let card = |it: CardDraft| Some(Card { mac: it.mac?, address: it.address, keys: it.keys });
        Some(Node {
            mac: self.mac?,
            role: self.role?,
            address: self
                .address
                .map_or(NodeAddress::Dhcp(self.subnet.unwrap_or(main.into())), NodeAddress::Static),
            address6: self.address6,
            size: self.size,
            place: self.place,
            cards: self.cards.into_iter().map(card).collect::<Option<_>>()?,
            disks: self.disks,
            host: self.host,
            settings: self.settings,
            name: self.name,
            pool: self.pool,
        })
    }
}

pub(super) fn with_kubelet_types(schema: &mut Schema) {
    let kubelet = schema.pointer_mut("/properties/kubelet").and_then(|kubelet| kubelet.try_into().ok());
    kubelet.into_iter().for_each(with_types);
}
