//! `[nodes]`: the nodes, from their tables in the file to the validated [`Node`]. A key that only the workstation
//! needs is described, read and given its default in this file.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::Ipv4Net;
use schemars::{JsonSchema, Schema};
use serde_json::json;

use super::content::Reading;
use super::host_keys::HostKeys;
use model::role::shared::kubelet::with_types;
use model::role::shared::{Disk, NodeSettings};
use model::role::types::*;
use model::text::input::Section;

/// The settings of one node.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, transform = with_kubelet_types, example = json!({ "role": "control-plane", "address": "10.0.0.11/24" }))]
pub struct NodeDraft {
    #[schemars(skip)]
    pub name: DnsName,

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
    #[schemars(example = &"10.0.1.0/24", extend("x-default" = "the main subnet"))]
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

    /// Additional network interfaces, for example for a storage network. The default route stays on the primary
    /// interface. Add these interfaces to the VM yourself: `kindling up` and `render --target` create only one per node.
    #[schemars(default, example = json!([{ "mac": "52:54:00:12:34:57", "address": "10.1.0.11/24" }]), extend(
        "x-source" = "https://docs.cloud-init.io/en/latest/reference/network-config-format-v2.html"
    ))]
    pub cards: Vec<Card>,

    /// Data disks, which are mounted before the kubelet starts. A disk is formatted only if it is blank. Attach the
    /// disks to the VM yourself: `kindling up` and `render --target` create only the system disk.
    #[schemars(default, example = json!([{ "serial": "data1", "mount": format!("{}/data", model::paths::MOUNTS) }]))]
    pub disks: Vec<Disk>,

    #[schemars(flatten)]
    pub host: HostKeys,

    #[schemars(flatten)]
    pub settings: NodeSettings,
}

/// A network interface in addition to the primary interface, which has the node address.
#[derive(Debug, Clone, PartialEq, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Card {
    /// The MAC address of the interface.
    #[schemars(example = &"52:54:00:12:34:57")]
    pub mac: MacAddress,

    /// The IPv4 address of the interface, with the subnet prefix length. The subnet must not overlap that of any other
    /// interface on the node.
    #[schemars(example = &"10.1.0.11/24", extend("x-default" = "assigned by DHCP, ignoring DHCP routes and DNS servers"))]
    pub address: Option<HostAddress>,
}

impl Card {
    fn read(mut s: Section<'_, '_>) -> Option<Self> {
        let mac = s.required("mac", "specify the MAC address of the interface, such as 52:54:00:12:34:57");
        let address = s
            .optional("address", "specify an address with its prefix length, or remove this key to use DHCP");
        s.finish();
        Some(Self { mac: mac?, address })
    }
}

/// A validated node of the cluster file.
#[derive(Debug, Clone)]
pub struct Node {
    pub name: DnsName,
    pub role: RoleName,
    pub address: NodeAddress,
    pub address6: Option<HostAddress6>,
    /// As in the file, or derived from the cluster's and the node's name.
    pub mac: MacAddress,
    pub disks: Vec<Disk>,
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
        format!("nodes.{}", self.name)
    }

    /// The dotted path of one of its keys.
    pub fn key(&self, key: &str) -> String {
        format!("nodes.{}.{key}", self.name)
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
        let cards = s.sections("cards").into_iter().filter_map(Card::read).collect();
        let settings = NodeSettings::read(&mut s, name.as_ref(), role, version);
        let (disks, host) = (Disk::read_all(&mut s), HostKeys::read(&mut s, reading));
        // Release 0.1.0 had this key. It is read only if present, so errors never suggest it.
        if s.has("first") && s.optional::<bool>("first", "remove this key").is_some() {
            s.warning(
                "first",
                "this key has no effect: the control plane nodes bootstrap the cluster together",
                "remove this key",
            );
        }
        s.finish();
        Some(Self { name: name?, role, address, dhcp, subnet, address6, mac, cards, disks, host, settings })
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

/// Derives a MAC address from the cluster's and the node's name; each attempt gives another one.
pub type DeriveMac = fn(&ClusterName, &DnsName, u32) -> MacAddress;

/// Returns the nodes with their defaults. `None` only if a problem has been reported.
pub fn whole(
    cluster: &ClusterName,
    drafts: Vec<NodeDraft>,
    derive: DeriveMac,
    main: Ipv4Net,
) -> Option<Vec<Node>> {
    let macs = macs(cluster, &drafts, derive);
    drafts
        .into_iter()
        .map(|draft| {
            Some(Node {
                mac: macs[&draft.name],
                role: draft.role?,
                address: draft
                    .address
                    .map_or(NodeAddress::Dhcp(draft.subnet.unwrap_or(main.into())), NodeAddress::Static),
                address6: draft.address6,
                cards: draft.cards,
                disks: draft.disks,
                host: draft.host,
                settings: draft.settings,
                name: draft.name,
            })
        })
        .collect()
}

/// Assigns a MAC address to every node. Addresses from the file come first, and derived ones follow in the order of the
/// names, so that moving a line in the file changes no address.
fn macs(cluster: &ClusterName, drafts: &[NodeDraft], derive: DeriveMac) -> BTreeMap<DnsName, MacAddress> {
    let mut macs: BTreeMap<DnsName, MacAddress> =
        drafts.iter().filter_map(|n| Some((n.name.clone(), n.mac?))).collect();
    let of_cards = drafts.iter().flat_map(|n| &n.cards).map(|card| card.mac);
    let mut taken: BTreeSet<MacAddress> = macs.values().copied().chain(of_cards).collect();
    let without: BTreeSet<&DnsName> = drafts.iter().filter(|n| n.mac.is_none()).map(|n| &n.name).collect();
    for name in without {
        let mac = (0..).map(|attempt| derive(cluster, name, attempt)).find(|mac| !taken.contains(mac));
        let mac = mac.expect("there are fewer nodes than the 2^24 MAC addresses");
        taken.insert(mac);
        macs.insert(name.clone(), mac);
    }
    macs
}

fn with_kubelet_types(schema: &mut Schema) {
    let kubelet = schema.pointer_mut("/properties/kubelet").and_then(|kubelet| kubelet.try_into().ok());
    kubelet.into_iter().for_each(with_types);
}
