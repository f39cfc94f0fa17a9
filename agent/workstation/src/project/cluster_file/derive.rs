//! MAC addresses for interfaces whose table has none, derived from names so that they are the same at each render.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};

use super::node::NodeDraft;
use model::role::types::{ClusterName, DnsName, MacAddress};
use model::text::input::Findings;

/// Derives a MAC address in QEMU's block 52:54:00 from the names of the cluster and the node. `attempt` selects another
/// one after a collision.
pub fn default_mac(cluster: &ClusterName, node: &DnsName, attempt: u32) -> MacAddress {
    hashed(cluster, node, &attempt.to_string())
}

fn hashed(cluster: &ClusterName, node: &DnsName, detail: &str) -> MacAddress {
    let hash = digest(&SHA256, format!("mac\n{cluster}\n{node}\n{detail}").as_bytes());
    let bytes = hash.as_ref();
    MacAddress([0x52, 0x54, 0x00, bytes[0], bytes[1], bytes[2]])
}

/// Moves an address into VMware's block for static addresses, 00:50:56:00 to 00:50:56:3f. vCenter accepts no others.
fn in_vmware_block(MacAddress([_, _, _, a, b, c]): MacAddress) -> MacAddress {
    MacAddress([0x00, 0x50, 0x56, a & 0x3f, b, c])
}

/// Gives a MAC address to each interface that has none, and reports each address that two interfaces have.
///
/// The primary interfaces of `[nodes]` resolve a collision in the order of their names. For any other interface, a
/// collision is an error, because resolving it could change the address of an existing VM.
pub fn assign_macs(cluster: &ClusterName, nodes: &mut [NodeDraft], is_vmware: bool, findings: &Findings) {
    let in_block = |mac| if is_vmware { in_vmware_block(mac) } else { mac };
    let mut taken = BTreeSet::from_iter(
        nodes.iter().flat_map(|it| it.cards.iter().map(|card| card.mac).chain([it.mac])).flatten(),
    );
    let mut listed = Vec::from_iter(nodes.iter_mut().filter(|it| it.mac.is_none() && it.pool.is_none()));
    listed.sort_by(|one, other| one.name.cmp(&other.name));
    for node in listed {
        node.mac = (0..)
            .map(|attempt| in_block(default_mac(cluster, &node.name, attempt)))
            .find(|mac| taken.insert(*mac));
    }
    let mut owners = BTreeMap::new();
    for node in nodes {
        node.mac.get_or_insert_with(|| in_block(default_mac(cluster, &node.name, 0)));
        for card in &mut node.cards {
            let derived = |network| in_block(hashed(cluster, &node.name, &format!("link {network}")));
            card.mac = card.mac.or(card.keys.network().map(derived));
        }
        let cards = node
            .cards
            .iter()
            .enumerate()
            .filter_map(|(n, card)| Some((format!("cards[{n}].mac"), card.mac?)));
        for (key, mac) in node.mac.map(|mac| ("mac".to_owned(), mac)).into_iter().chain(cards) {
            // Two interfaces on one link are reported separately.
            let Some(other) = owners
                .insert(mac, node.name.clone())
                .filter(|it| *it != node.name || findings.has(&node.key(&key)))
            else {
                continue;
            };
            let (message, remedy) = match node.pool {
                Some(_) => (
                    format!("{} and {other} would have the same MAC address, {mac}", node.name),
                    "for the node that has no VM yet, add its number to its pool's `omit`, or set its `mac`",
                ),
                None => (
                    format!("MAC address {mac} is already assigned to {other}"),
                    "assign a unique MAC address to each network interface; omit a node's `mac` to derive its primary MAC address from the node name",
                ),
            };
            findings.error(&node.key(&key), message, remedy);
        }
    }
}
