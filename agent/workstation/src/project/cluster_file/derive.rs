//! MAC addresses for nodes whose table has none, derived from names so that they are the same at each render.

use aws_lc_rs::digest::{SHA256, digest};

use model::role::types::{ClusterName, DnsName, MacAddress};

/// Derives a MAC address in QEMU's block 52:54:00 from the names of the cluster and the node. `attempt` selects another
/// one after a collision.
pub fn default_mac(cluster: &ClusterName, node: &DnsName, attempt: u32) -> MacAddress {
    let hash = digest(&SHA256, format!("mac\n{cluster}\n{node}\n{attempt}").as_bytes());
    let bytes = hash.as_ref();
    MacAddress([0x52, 0x54, 0x00, bytes[0], bytes[1], bytes[2]])
}

/// As [`default_mac`], in VMware's block for static addresses: 00:50:56:00 to 00:50:56:3f.
pub fn vmware_mac(cluster: &ClusterName, node: &DnsName, attempt: u32) -> MacAddress {
    let MacAddress([_, _, _, a, b, c]) = default_mac(cluster, node, attempt);
    MacAddress([0x00, 0x50, 0x56, a & 0x3f, b, c])
}
