//! `[network]`: settings shared by all nodes. A key that only the workstation needs is a field of [`NetworkSettings`] and
//! a line in its reader.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use schemars::JsonSchema;

use model::role::shared::{Time, WebProxies};
use model::role::types::{DnsName, Ipv4};
use model::text::input::Section;

/// IPv6's least (RFC 8200), and the greatest that is usual for Ethernet.
const MTU: RangeInclusive<u16> = 1280..=9216;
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
    /// The default gateway of the node subnet. A node without a default route cannot reach Service IP addresses.
    #[schemars(required, example = &"10.0.0.2")]
    pub gateway: Option<Ipv4Addr>,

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
    pub gateway: Ipv4Addr,
    pub settings: NetworkSettings,
}

impl NetworkDraft {
    /// Reads `[network]`.
    pub fn read(mut s: Section<'_, '_>) -> Self {
        let gateway = s.required(
            "gateway",
            "specify the default gateway of the node subnet; a node without a default route cannot reach Service IP addresses",
        );
        let settings = NetworkSettings::read(&mut s);
        s.finish();
        Self { gateway: gateway.map(|Ipv4(address)| address), settings }
    }

    /// The table with its gateway. `None` only if a problem has already been reported.
    pub fn whole(self) -> Option<Network> {
        Some(Network { gateway: self.gateway?, settings: self.settings })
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
            proxies: WebProxies::read(s),
            mtu: s.optional("mtu", "specify the MTU in bytes, such as 9000"),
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
        if settings.mtu.is_some_and(|mtu| !MTU.contains(&mtu)) {
            s.error(
                "mtu",
                format!("the MTU must be between {} and {} bytes", MTU.start(), MTU.end()),
                "specify an MTU that all NICs and the switches between them support, such as 9000",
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
