//! The network interfaces that a node has in addition to the primary one.

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde_json::json;

use super::placement::{self, NAME};
use super::routes::Route;
use model::role::types::{HostAddress, MacAddress};
use model::text::input::Section;

/// From the minimum of IPv6 (RFC 8200) to the usual maximum of Ethernet.
const MTU: RangeInclusive<u16> = 1280..=9216;

/// The keys that the interfaces of a node and of a pool share.
#[derive(Debug, Clone, PartialEq, JsonSchema)]
pub struct CardKeys {
    /// The hypervisor's network: a vSphere port group, a Proxmox bridge, or a libvirt network (a bridge if
    /// `libvirt.bridge` is set). With this key, `kindling up` and the scripts of `render --target` create the interface.
    #[schemars(regex(pattern = NAME), example = &"storage", extend("x-default" = "none (add the interface to the VM yourself)"))]
    pub link: Option<String>,

    /// The VLAN tag on Proxmox. For another hypervisor, select the VLAN with `link`.
    #[schemars(range(min = 1, max = 4094), example = 20, extend("x-default" = "untagged", "x-example-with" = { "link": "storage" }))]
    pub vlan: Option<u16>,

    /// The MTU in bytes. `network.mtu` does not apply to this interface.
    #[schemars(range(min = 1280, max = 9216), example = 9000, extend(
        "x-default" = "the interface default, 1500", "x-example-with" = { "link": "storage" }
    ))]
    pub mtu: Option<u16>,

    /// Static routes through this interface, as for `network.routes`. Pods use them too.
    #[schemars(default, example = json!([{ "to": "192.168.0.0/16", "via": "10.1.0.1" }]), extend("default" = [], "x-example-with" = { "link": "storage" }))]
    pub routes: Vec<Route>,
}

/// A network interface in addition to the primary interface, which has the node address.
#[derive(Debug, Clone, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct CardDraft {
    /// The MAC address of the interface. It is required without `link`.
    #[schemars(example = &"52:54:00:12:34:57", extend("x-default" = "derived from the names of the cluster, the node and the link"))]
    pub mac: Option<MacAddress>,

    /// The IPv4 address of the interface, with the subnet prefix length. The subnet must not overlap that of any other
    /// interface on the node.
    #[schemars(example = &"10.1.0.11/24", extend(
        "x-default" = "assigned by DHCP, ignoring DHCP routes and DNS servers", "x-example-with" = { "link": "storage" }
    ))]
    pub address: Option<HostAddress>,

    #[schemars(flatten)]
    pub keys: CardKeys,
}

/// A validated additional interface.
#[derive(Debug, Clone, PartialEq)]
pub struct Card {
    pub mac: MacAddress,
    pub address: Option<HostAddress>,
    pub keys: CardKeys,
}

impl CardKeys {
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        let link = placement::name(s, "link", "specify a port group, a bridge or a libvirt network");
        if s.has("vlan") && !s.has("link") {
            s.error("vlan", "this key applies only with `link`", "set `link` to the Proxmox bridge");
        }
        Self { link, vlan: placement::read_vlan(s), mtu: read_mtu(s), routes: Route::read_all(s) }
    }

    /// Identifies the interface's network. `None` if Kindling does not create the interface.
    pub fn network(&self) -> Option<String> {
        let link = self.link.as_ref()?;
        Some(self.vlan.map_or_else(|| link.clone(), |id| format!("{link}, VLAN {id}")))
    }
}

impl CardDraft {
    pub fn read(mut s: Section<'_, '_>) -> Self {
        const MAC: &str =
            "specify the interface's MAC address, such as 52:54:00:12:34:57, or only its `link`";
        let mac = if s.has("link") { s.optional("mac", MAC) } else { s.required("mac", MAC) };
        let address = s
            .optional("address", "specify an address with its prefix length, or remove this key to use DHCP");
        let keys = CardKeys::read(&mut s);
        s.finish();
        Self { mac, address, keys }
    }
}

pub(super) fn read_mtu(s: &mut Section<'_, '_>) -> Option<u16> {
    let mtu = s.optional("mtu", "specify the MTU in bytes, such as 9000")?;
    if !MTU.contains(&mtu) {
        s.error(
            "mtu",
            format!("the MTU must be between {} and {} bytes", MTU.start(), MTU.end()),
            "specify an MTU that all NICs and the switches between them support, such as 9000",
        );
    }
    Some(mtu)
}
