//! The node subnets: the main subnet, which `[network]` describes, and those in `[[network.subnets]]`.

use std::net::{Ipv4Addr, Ipv6Addr};

use schemars::JsonSchema;

use super::placement::{self, NAME};
use super::routes::Route;
use model::role::types::{AddressRange, Ipv4, Subnet};
use model::text::input::Section;

/// Completes the examples of the key `subnet`.
pub(super) const DHCP_EXAMPLE: &str = "[[network.subnets]]\ncidr = \"10.0.1.0/24\"\ngateway = \"10.0.1.1\"\ndhcp_range = \"10.0.1.150-10.0.1.199\"";

/// The workstation probes a whole range to find a node.
const MAX_DHCP_ADDRESSES: usize = 1024;

/// A subnet that nodes are in.
#[derive(Debug, Clone, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct NodeSubnet {
    /// The IPv4 network of the subnet.
    #[schemars(example = &"10.0.1.0/24")]
    pub cidr: Subnet,

    /// The default gateway of the subnet. It must route to the other node subnets without NAT.
    #[schemars(example = &"10.0.1.1")]
    pub gateway: Ipv4Addr,

    /// The IPv6 default gateway of the subnet, as for `network.gateway6`.
    #[schemars(example = &"fd00:0:0:1::1", extend("x-default" = "none"))]
    pub gateway6: Option<Ipv6Addr>,

    /// The addresses that the subnet's DHCP server assigns, as for `network.dhcp_range`.
    #[schemars(example = &"10.0.1.150-10.0.1.199", extend("x-default" = "none"))]
    pub dhcp_range: Option<AddressRange>,

    /// The hypervisor's network for the subnet's VMs: a vSphere port group, a Proxmox bridge, or a
    /// libvirt network (a bridge if `libvirt.bridge` is set).
    #[schemars(regex(pattern = NAME), example = &"rack2", extend("x-default" = "the same as for the main subnet"))]
    pub link: Option<String>,

    /// The VLAN tag of the subnet's VMs on Proxmox. For another hypervisor, select the VLAN with `link`.
    #[schemars(range(min = 1, max = 4094), example = 11, extend("x-default" = "untagged if `link` is set, otherwise `proxmox.vlan`"))]
    pub vlan: Option<u16>,

    /// Static routes of the nodes in this subnet, as for `network.routes`.
    #[schemars(default, example = serde_json::json!([{ "to": "192.168.0.0/16", "via": "10.0.1.3" }]), extend("default" = []))]
    pub routes: Vec<Route>,
}

impl NodeSubnet {
    pub fn read(mut s: Section<'_, '_>) -> Option<Self> {
        let cidr = s.required("cidr", "specify the IPv4 network, such as 10.0.1.0/24");
        let gateway: Option<Ipv4> = s.required("gateway", "specify the default gateway of this subnet");
        let (gateway6, dhcp_range) = (read_gateway6(&mut s), read_dhcp_range(&mut s));
        let link = placement::name(&mut s, "link", "specify a port group, a bridge or a libvirt network");
        let (vlan, routes) = (placement::read_vlan(&mut s), Route::read_all(&mut s));
        s.finish();
        Some(Self { cidr: cidr?, gateway: gateway?.0, gateway6, dhcp_range, link, vlan, routes })
    }
}

pub fn read_gateway6(s: &mut Section<'_, '_>) -> Option<Ipv6Addr> {
    s.optional(
        "gateway6",
        "specify the router's IPv6 address without a prefix length or zone, such as fd00::1 or fe80::1",
    )
}

pub fn read_dhcp_range(s: &mut Section<'_, '_>) -> Option<AddressRange> {
    let range: AddressRange =
        s.optional("dhcp_range", "specify the first and the last address, such as 10.0.0.150-10.0.0.199")?;
    if range.addresses().nth(MAX_DHCP_ADDRESSES).is_some() {
        s.error(
            "dhcp_range",
            format!("{range} has more than {MAX_DHCP_ADDRESSES} addresses"),
            "assign the workers a smaller pool on the DHCP server, or use several subnets",
        );
    }
    Some(range)
}
