//! A sample of each key for subnets, DHCP and IPv6. The bootstrap tests and the apply tests share them.

use model::config::change::Class::{self, NotPossible, Reboot, Reload};

pub const FILE: &str = include_str!("../../data/networks/cluster.toml");

/// The keys, a text in [`FILE`] and its replacement, the node that must receive the replacement, and the class.
#[rustfmt::skip]
pub const SAMPLES: [(&str, &str, &str, &str, Class); 8] = [
    ("pods6", "fd00:10:244::", "fd77::", "cp1", NotPossible),
    ("services6", "fd00:10:96::", "fd77::", "cp1", NotPossible),
    ("nodes.*.address6", "fd00:1::21", "fd00:1::77", "w1", NotPossible),
    ("network.gateway6", "fd00::2", "fd00::77", "cp1", Reboot),
    ("network.subnets[].gateway", "10.0.1.1\"", "10.0.1.77\"", "w1", Reboot),
    ("network.subnets[].gateway6", "fe80::1", "fe80::77", "w2", Reboot),
    ("network.subnets[].cidr nodes.*.subnet", "10.0.1.", "10.0.77.", "w2", Reboot),
    ("network.subnets[].dhcp_range", "10.0.1.199", "10.0.1.177", "cp1", Reload),
];

pub fn keys() -> impl Iterator<Item = String> {
    // networks.rs and node_api/dhcp.rs have separate tests for these.
    let others = ["network.dhcp_range", "network.subnets[].link", "network.subnets[].vlan"];
    SAMPLES.iter().flat_map(|sample| sample.0.split(' ')).chain(others).map(String::from)
}
