//! Reads and renders the settings of a node's network interfaces, in the format of systemd.network(5).
//!
//! cloud-init writes the first files from the seed. After a change, Kindling's files take precedence.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::render::WRITTEN_BY;
use crate::role::types::{HostAddress6, NodeAddress};

/// The prefix of Kindling's files. systemd-networkd uses the first matching file in the order of their names.
pub const FILE_PREFIX: &str = "05-kindling-";
/// The value in [`NodeNetwork::cards`] for an interface without a static address.
pub const DHCP: &str = "DHCP";

/// The values are plain text, because a file that was edited by hand may contain anything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeNetwork {
    /// Either `interface` or `mac` selects the primary interface.
    pub interface: Option<String>,
    pub mac: Option<String>,
    pub gateway: Option<String>,
    /// Accompanies only a role file of version 3 or later. Earlier agents reject the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway6: Option<String>,
    pub dns: Vec<String>,
    pub search: Vec<String>,
    pub mtu: Option<u16>,
    /// The address of each additional interface, by MAC address.
    pub cards: BTreeMap<String, String>,
}

impl NodeNetwork {
    /// Whether the primary interface is specified, and each value is one word that cannot be taken for an option.
    pub fn is_valid(&self) -> bool {
        let singles = [&self.interface, &self.mac, &self.gateway, &self.gateway6].into_iter().flatten();
        let mut words = singles.chain(&self.dns).chain(&self.search).chain(self.cards.values());
        self.interface.is_some() != self.mac.is_some()
            && self.cards.keys().all(|mac| mac.parse::<crate::role::types::MacAddress>().is_ok())
            && words.all(|word| {
                !word.is_empty() && !word.starts_with('-') && word.bytes().all(|b| b.is_ascii_graphic())
            })
    }

    /// Reads the settings from the contents of the node's `.network` files.
    pub fn parse<'t>(files: impl IntoIterator<Item = &'t str>, address: NodeAddress) -> Self {
        let mut network = Self::default();
        for text in files {
            let all = |key: &str| -> Vec<String> {
                let pairs = text.lines().filter_map(|line| line.split_once('='));
                let values = pairs.filter(|(name, _)| name.trim() == key);
                values.flat_map(|(_, value)| value.split_whitespace()).map(str::to_owned).collect()
            };
            let joined = |values: Vec<String>| Some(values.join(",")).filter(|value| !value.is_empty());
            let one = |key: &str| joined(all(key));
            let is_primary = match address.static_ip() {
                Some(ip) => all("Address").iter().any(|it| it.starts_with(&format!("{ip}/"))),
                // An additional interface ignores the routes from DHCP.
                None => all("DHCP") == ["ipv4"] && one("UseRoutes").is_none(),
            };
            if is_primary {
                let (ipv6, ipv4): (Vec<_>, Vec<_>) =
                    all("Gateway").into_iter().partition(|it| it.contains(':'));
                network = Self {
                    // cloud-init adds the name of the interface that has the MAC address.
                    interface: one("Name").filter(|_| one("MACAddress").is_none()),
                    mac: one("MACAddress"),
                    gateway: joined(ipv4),
                    gateway6: joined(ipv6),
                    dns: all("DNS"),
                    search: all("Domains"),
                    mtu: one("MTUBytes").and_then(|mtu| mtu.parse().ok()),
                    cards: network.cards,
                };
            } else if let Some(mac) = one("MACAddress") {
                network.cards.insert(mac, one("Address").unwrap_or_else(|| DHCP.into()));
            }
        }
        network
    }

    /// Returns the contents of the `.network` files by file name.
    pub fn render(&self, address: NodeAddress, address6: Option<HostAddress6>) -> BTreeMap<String, String> {
        let list = |words: &[String]| (!words.is_empty()).then(|| words.join(" "));
        let primary = ini(&[
            ("Match", "Name", self.interface.clone()),
            ("Match", "MACAddress", self.mac.clone()),
            ("Match", "Type", self.mac.as_ref().map(|_| NOT_STACKED.into())),
            ("Link", "MTUBytes", self.mtu.map(|mtu| mtu.to_string())),
            ("Network", "DHCP", address.is_dhcp().then(|| "ipv4".into())),
            ("Network", "Address", address.static_ip().map(|_| address.to_string())),
            ("Network", "Address", address6.map(|it| it.to_string())),
            ("Network", "IPv6AcceptRA", address6.map(|_| "no".into())),
            ("Network", "Gateway", self.gateway.clone()),
            ("Network", "Gateway", self.gateway6.clone()),
            ("Network", "DNS", list(&self.dns)),
            ("Network", "Domains", list(&self.search)),
            ("DHCPv4", "ClientIdentifier", address.is_dhcp().then(|| "mac".into())),
        ]);
        let cards = self.cards.iter().map(|(mac, address)| {
            let with_dhcp = |value: &str| (address == DHCP).then(|| value.to_owned());
            let text = ini(&[
                ("Match", "MACAddress", Some(mac.clone())),
                ("Match", "Type", Some(NOT_STACKED.into())),
                ("Link", "RequiredForOnline", Some("no".into())),
                ("Network", "Address", (address != DHCP).then(|| address.clone())),
                ("Network", "DHCP", with_dhcp("ipv4")),
                ("DHCPv4", "ClientIdentifier", with_dhcp("mac")),
                ("DHCPv4", "UseRoutes", with_dhcp("no")),
                ("DHCPv4", "UseDNS", with_dhcp("no")),
            ]);
            (mac.replace(':', ""), text)
        });
        let files = cards.chain([("primary".to_owned(), primary)]);
        files.map(|(name, text)| (format!("{FILE_PREFIX}{name}.network"), text)).collect()
    }
}

/// The interface type that excludes VLANs, bridges and bonds, which inherit the MAC address of a NIC.
const NOT_STACKED: &str = "ether";

fn ini(settings: &[(&str, &str, Option<String>)]) -> String {
    let (mut text, mut current) = (String::from(WRITTEN_BY), "");
    for (section, key, value) in settings {
        let Some(value) = value else { continue };
        if std::mem::replace(&mut current, section) != *section {
            let _ = writeln!(text, "\n[{section}]");
        }
        let _ = writeln!(text, "{key}={value}");
    }
    text
}
