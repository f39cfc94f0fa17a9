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
    /// The static routes of the primary interface. Agents before release 0.4.0 reject this field and the next one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: Routes,
    /// The settings of the additional interfaces that have any, by MAC address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub card_settings: BTreeMap<String, CardSettings>,
}

/// The gateway of each destination.
pub type Routes = BTreeMap<String, String>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CardSettings {
    pub mtu: Option<u16>,
    pub routes: Routes,
}

impl NodeNetwork {
    /// Whether the primary interface is specified, and each value is one word that cannot be taken for an option.
    pub fn is_valid(&self) -> bool {
        let singles = [&self.interface, &self.mac, &self.gateway, &self.gateway6].into_iter().flatten();
        let routes = self.card_settings.values().flat_map(|it| &it.routes).chain(&self.routes);
        let lists = self.dns.iter().chain(&self.search).chain(self.cards.values());
        let mut words = singles.chain(lists).chain(routes.flat_map(|(to, via)| [to, via]));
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
            let (text, routes) = split_routes(text);
            let all = |key: &str| values(&text, key);
            let joined = |values: Vec<String>| Some(values.join(",")).filter(|value| !value.is_empty());
            let one = |key: &str| joined(all(key));
            let mtu = one("MTUBytes").and_then(|mtu| mtu.parse().ok());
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
                    mtu,
                    routes,
                    ..network
                };
            } else if let Some(mac) = one("MACAddress") {
                let settings = Some(CardSettings { mtu, routes }).filter(|it| *it != CardSettings::default());
                network.card_settings.extend(settings.map(|it| (mac.clone(), it)));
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
        ]) + &route_sections(&self.routes);
        let cards = self.cards.iter().map(|(mac, address)| {
            let with_dhcp = |value: &str| (address == DHCP).then(|| value.to_owned());
            let CardSettings { mtu, routes } = self.card_settings.get(mac).cloned().unwrap_or_default();
            let text = ini(&[
                ("Match", "MACAddress", Some(mac.clone())),
                ("Match", "Type", Some(NOT_STACKED.into())),
                ("Link", "RequiredForOnline", Some("no".into())),
                ("Link", "MTUBytes", mtu.map(|mtu| mtu.to_string())),
                ("Network", "Address", (address != DHCP).then(|| address.clone())),
                ("Network", "DHCP", with_dhcp("ipv4")),
                ("DHCPv4", "ClientIdentifier", with_dhcp("mac")),
                ("DHCPv4", "UseRoutes", with_dhcp("no")),
                ("DHCPv4", "UseDNS", with_dhcp("no")),
            ]);
            (mac.replace(':', ""), text + &route_sections(&routes))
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

fn route_sections(routes: &Routes) -> String {
    String::from_iter(routes.iter().map(|(to, via)| format!("\n[Route]\nDestination={to}\nGateway={via}\n")))
}

fn values(text: &str, key: &str) -> Vec<String> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let values = pairs.filter(|(name, _)| name.trim() == key);
    values.flat_map(|(_, value)| value.split_whitespace()).map(str::to_owned).collect()
}

/// Returns the text without its static routes, and those routes. Default routes stay in the text.
fn split_routes(text: &str) -> (String, Routes) {
    let (mut rest, mut routes) = (String::new(), Routes::new());
    for section in text.split_inclusive("\n[") {
        match values(section, "Destination").pop().filter(|to| !to.ends_with("/0")) {
            Some(to) => drop(routes.insert(to, values(section, "Gateway").join(","))),
            None => rest += section,
        }
    }
    (rest, routes)
}
