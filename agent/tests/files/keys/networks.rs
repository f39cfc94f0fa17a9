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
    // networks.rs, node_api/dhcp.rs, pools.rs, adopt.rs and tests/hypervisor have separate tests for these.
    let others = "network.dhcp_range network.subnets[].link network.subnets[].vlan adopted \
        network.routes network.subnets[].routes nodes.*.cards[].link nodes.*.cards[].mtu nodes.*.cards[].vlan nodes.*.cards[].routes \
        nodes.*.cpus nodes.*.memory_mb nodes.*.disk_gb nodes.*.disks[].size_gb \
        nodes.*.datastore nodes.*.resource_pool nodes.*.host libvirt.hosts \
        vsphere.datacenter vsphere.datastore vsphere.folder vsphere.resource_pool";
    let pools =
        workstation::reference::keys().into_iter().filter(|it| !it.table && it.key.starts_with("pools."));
    let listed = SAMPLES.iter().map(|sample| sample.0).chain([others]).flat_map(str::split_whitespace);
    listed.map(String::from).chain(pools.map(|it| it.key))
}
