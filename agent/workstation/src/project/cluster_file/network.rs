//! `[network]`: settings shared by all nodes. A key that only the workstation needs is a field of [`NetworkSettings`] and
//! a line in its reader.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;
use schemars::JsonSchema;

use super::cards::read_mtu;
use super::node::Node;
use super::routes::Route;
use super::subnets::{NodeSubnet, read_dhcp_range, read_gateway6};
use model::role::shared::{Passwords, Site, Time, WebProxies};
use model::role::types::{AddressRange, DnsName, Ipv4};
use model::text::input::Section;

/// Kubernetes' bounds for a pod's resolv.conf (core/validation, MaxDNSSearchPaths and MaxDNSSearchListChars), less what the kubelet
/// puts before these.
const MOST_DOMAINS: usize = 29;
const MOST_LETTERS: usize = 1700;

/// Network settings shared by all nodes.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, extend(
    "x-source" = "https://docs.cloud-init.io/en/latest/reference/network-config-format-v2.html"
))]
pub struct NetworkDraft {
    /// The default gateway of the main node subnet. A node without a default route cannot reach Service IP addresses.
    #[schemars(required, example = &"10.0.0.2")]
    pub gateway: Option<Ipv4Addr>,

    /// The IPv6 default gateway of the main subnet. It is required if a node in that subnet has `address6`, because
    /// such a node ignores router advertisements. It may be a link-local address.
    #[schemars(example = &"fd00::1", extend("x-default" = "none"))]
    pub gateway6: Option<Ipv6Addr>,

    /// The addresses that the main subnet's DHCP server assigns, at most 1024. It is required if a worker in that subnet
    /// has `address = "dhcp"`. The workstation searches this range for such workers, and their kubelet certificates are
    /// limited to it.
    #[schemars(example = &"10.0.0.150-10.0.0.199", extend("x-default" = "none"))]
    pub dhcp_range: Option<AddressRange>,

    /// Static routes of the nodes in the main subnet, through their primary interface. Each has a destination network, `to`,
    /// and a router in the subnet, `via`.
    #[schemars(default, example = serde_json::json!([{ "to": "192.168.0.0/16", "via": "10.0.0.3" }]), extend("default" = []))]
    pub routes: Vec<Route>,

    /// Additional node subnets. Add one `[[network.subnets]]` table for each. The nodes that can own the VIP must all be
    /// in one subnet.
    #[schemars(with = "Option<Vec<NodeSubnet>>")]
    pub subnets: Vec<Option<NodeSubnet>>,

    #[schemars(flatten)]
    pub settings: NetworkSettings,
}

/// The optional keys of `[network]`.
#[derive(Debug, Clone, JsonSchema)]
pub struct NetworkSettings {
    /// The IPv4 addresses of the DNS servers. If a node has no DNS server, CoreDNS resolves only cluster-internal names.
    #[schemars(default, example = ["10.0.0.2"])]
    pub dns: Vec<Ipv4Addr>,

    /// DNS search domains for names without a dot. They apply to both nodes and pods.
    #[schemars(default, example = ["example.org"], extend("x-source" = "resolv.conf(5) (search)"))]
    pub search: Vec<DnsName>,

    #[schemars(flatten)]
    pub time: Time,

    #[schemars(flatten)]
    pub proxies: WebProxies,

    #[schemars(flatten)]
    pub site: Site,

    /// The MTU in bytes, 1280 to 9216. It must be the same on all nodes and on the switches between them. VXLAN
    /// encapsulation uses 50 bytes, which flannel subtracts from the pod MTU.
    #[schemars(range(min = 1280, max = 9216), example = 9000, extend(
        "x-default" = "the interface default, 1500",
        "x-source" = "https://docs.cloud-init.io/en/latest/reference/network-config-format-v2.html"
    ))]
    pub mtu: Option<u16>,

    /// The name of the network interface that gets the node address. It must be the same on all nodes.
    #[schemars(regex(pattern = r"^[A-Za-z0-9._-]{1,15}$"), example = &"eth0", extend(
        "x-default" = "the interface with the node's MAC address",
        "x-source" = "netdevice(7) (IFNAMSIZ)"
    ))]
    pub interface: Option<String>,
}

/// The validated `[network]`.
#[derive(Debug, Clone)]
pub struct Network {
    /// The main subnet comes first.
    pub subnets: Vec<NodeSubnet>,
    pub settings: NetworkSettings,
}

impl NetworkDraft {
    /// Reads `[network]`.
    pub fn read(mut s: Section<'_, '_>) -> Self {
        let gateway = s.required(
            "gateway",
            "specify the default gateway of the node subnet; a node without a default route cannot reach Service IP addresses",
        );
        let (gateway6, dhcp_range) = (read_gateway6(&mut s), read_dhcp_range(&mut s));
        let subnets = s.sections("subnets").into_iter().map(NodeSubnet::read).collect();
        let (settings, routes) = (NetworkSettings::read(&mut s), Route::read_all(&mut s));
        s.finish();
        Self {
            gateway: gateway.map(|Ipv4(address)| address),
            gateway6,
            dhcp_range,
            routes,
            subnets,
            settings,
        }
    }

    /// Returns each valid subnet with the path of its table. `main` is the network of the main subnet.
    pub fn all_subnets(&self, main: Option<Ipv4Net>) -> Vec<(String, NodeSubnet)> {
        let Self { gateway6, dhcp_range, .. } = *self;
        let main = main.zip(self.gateway).map(|(cidr, gateway)| {
            (
                "network".into(),
                NodeSubnet {
                    cidr: cidr.into(),
                    gateway,
                    gateway6,
                    dhcp_range,
                    link: None,
                    vlan: None,
                    routes: self.routes.clone(),
                },
            )
        });
        let listed = self.subnets.iter().enumerate();
        main.into_iter()
            .chain(listed.filter_map(|(n, it)| Some((format!("network.subnets[{n}]"), it.clone()?))))
            .collect()
    }

    /// Call this only if no error has been reported.
    pub fn whole(self, main: Ipv4Net) -> Network {
        let subnets = self.all_subnets(Some(main)).into_iter().map(|(_, subnet)| subnet).collect();
        Network { subnets, settings: self.settings }
    }
}

impl Network {
    pub fn subnet_of(&self, node: &Node) -> &NodeSubnet {
        let subnet = self.subnets.iter().find(|it| it.cidr.net() == node.address.subnet());
        subnet.expect("every node of a validated cluster is in a subnet")
    }

    /// Returns `None` for a node with a static address.
    pub fn dhcp_range_of(&self, node: &Node) -> Option<AddressRange> {
        self.subnet_of(node).dhcp_range.filter(|_| node.address.is_dhcp())
    }
}

impl NetworkSettings {
    fn read(s: &mut Section<'_, '_>) -> Self {
        let settings = Self {
            dns: s.optional("dns", "specify a list of IPv4 addresses").map(Ipv4::list).unwrap_or_default(),
            search: s
                .optional("search", "specify a list of domains, such as [\"example.org\"]")
                .unwrap_or_default(),
            time: Time::read(s),
            proxies: WebProxies::read(s, Passwords::Elsewhere),
            site: Site::read(s),
            mtu: read_mtu(s),
            interface: s.optional("interface", "specify a network interface name, such as eth0"),
        };
        if let Some(link) = &settings.interface
            && (link.is_empty()
                || link.len() > 15
                || !link.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b)))
        {
            s.error(
                "interface",
                format!("`{link}` is not a valid network interface name (at most 15 letters, digits, `.`, `_`, `-`)"),
                "specify the kernel's name for the interface, such as eth0, or remove this key to select the interface by MAC address",
            );
        }
        let letters: usize = settings.search.iter().map(|domain| domain.as_str().len() + 1).sum();
        if settings.search.len() > MOST_DOMAINS || letters > MOST_LETTERS {
            s.error(
                "search",
                format!("the search list is too long: the kubelet truncates it after {MOST_DOMAINS} domains or {MOST_LETTERS} characters"),
                "specify fewer search domains",
            );
        }
        settings
    }
}
