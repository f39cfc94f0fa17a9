//! Checks of keys that depend on each other. They run on a draft, in which any value may be missing.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::cluster_file::check_addresses::addresses;
use crate::cluster_file::check_endpoint::endpoint;
use crate::cluster_file::draft::Draft;
use crate::cluster_file::node::NodeDraft;
use model::role::shared::kubelet::{Conflict, judge};
use model::role::shared::{NODE_MASK, Networking, is_host_of, node_mask};
use model::role::types::*;
use model::role::{NEWEST_MINOR, OLDEST_KUBERNETES};
use model::text::input::Findings;

pub fn cluster(draft: &Draft, findings: &Findings) {
    let subnet = draft.nodes.as_deref().and_then(common_subnet);
    check_version(draft, findings);
    check_networks(draft, subnet, findings);
    if let Some(nodes) = &draft.nodes {
        check_nodes(nodes, subnet, findings);
        check_roles(nodes, findings);
    }
    check_cards(draft, findings);
    check_kubelets(draft, findings);
    check_gateway(draft, subnet, findings);
    addresses(draft, subnet, findings);
    endpoint(draft, subnet, findings);
    // Not among errors: an invalid `image_repository` looks like a missing one.
    if !findings.has_errors() {
        check_docker_images(draft, findings);
    }
}

/// The subnet that most nodes are in.
fn common_subnet(nodes: &[NodeDraft]) -> Option<Ipv4Net> {
    let subnets: Vec<_> = nodes.iter().filter_map(|n| Some(n.address?.subnet())).collect();
    let count = |subnet: &Ipv4Net| subnets.iter().filter(|s| *s == subnet).count();
    // Of subnets with equally many nodes, the first in the file.
    subnets.iter().rev().max_by_key(|s| count(s)).copied()
}

fn check_version(draft: &Draft, findings: &Findings) {
    let Some(version) = draft.kubernetes else { return };
    if version < OLDEST_KUBERNETES {
        findings.error(
            "kubernetes",
            format!("{version} is older than {OLDEST_KUBERNETES}, the oldest that is supported"),
            "choose a newer version and bake an image with it",
        );
    } else if version.minor > NEWEST_MINOR {
        findings.warning(
            "kubernetes",
            format!("{version} is newer than v1.{NEWEST_MINOR}, the newest that this kindling knows"),
            "use a newer kindling if there is one; this one treats it as the newest it knows",
        );
    }
}

/// Docker does not pin preloaded images. It supports mirrors for docker.io only, so a mirror cannot supply
/// Kubernetes' images: only `image_repository` shows that the nodes can pull them again.
fn check_docker_images(draft: &Draft, findings: &Findings) {
    if draft.runtime == Some(RuntimeName::Docker) && draft.images.image_repository.is_none() {
        findings.warning(
            "runtime",
            "Docker does not pin preloaded images: the kubelet may delete them when the disk fills up, and a node \
             without a registry cannot get them back",
            "set image_repository to a registry that the nodes can reach (\"registry.k8s.io\" with internet access), \
             and make the add-ons' images available too; or choose runtime = \"containerd\"",
        );
    }
}

/// Two cards in one network answer for each other, and pods' packets have no way past a card.
fn check_cards(draft: &Draft, findings: &Findings) {
    let Networking { pods, services, .. } = &draft.networking;
    let mut addresses: BTreeMap<Ipv4Addr, &DnsName> = BTreeMap::new();
    for node in draft.nodes.iter().flatten() {
        let mut own: Vec<Ipv4Net> = node.address.iter().map(HostAddress::subnet).collect();
        for (n, address) in node.cards.iter().enumerate().filter_map(|(n, card)| Some((n, card.address?))) {
            let key = node.key(&format!("cards[{n}].address"));
            let subnet = Subnet::from(address.subnet());
            if let Some(taken) = own.iter().find(|net| subnet.overlaps(**net)) {
                findings.error(
                    &key,
                    format!("{address} is in {taken}, where another card of {} is", node.name),
                    "give each card a network of its own",
                );
            }
            if let Some(taken) = [pods, services].into_iter().find(|net| net.overlaps(address.subnet())) {
                findings.error(
                    &key,
                    format!("{address} is in a network that overlaps the cluster's {taken}"),
                    "choose a network that is used nowhere else, or write others in `pods` and `services`",
                );
            }
            if let Some(other) = addresses.insert(address.ip(), &node.name) {
                findings.error(
                    &key,
                    format!("{} is {other}'s already", address.ip()),
                    "give every card its own",
                );
            }
            own.push(address.subnet());
        }
    }
}

fn check_networks(draft: &Draft, subnet: Option<Ipv4Net>, findings: &Findings) {
    let Networking { pods, services, .. } = &draft.networking;
    for (key, net) in [("pods", pods), ("services", services)] {
        let Some(subnet) = subnet else { continue };
        if net.overlaps(subnet) {
            findings.error(
                key,
                format!("{net}{} overlaps the nodes' own network {subnet}", or_default(key, findings)),
                "choose a private network that is used nowhere else",
            );
        }
    }
    check_room(draft, *pods, findings);
}

/// Marks a value in a message as the default, where the file leaves the key out.
fn or_default(key: &str, findings: &Findings) -> &'static str {
    if findings.has(key) { "" } else { " (the default)" }
}

/// kubeadm's PodSubnetNodeMaskMaxDiff: more parts than 2 to this are refused.
const MOST_PARTS: u8 = 16;
/// The longest prefix of the pods' network: ten addresses at least, and the network's own and its broadcast address.
const SMALLEST_PODS: u8 = 28;

/// Checks that the pods' network has room for all nodes. The controller manager gives each node a part of it, a /24 by
/// default.
fn check_room(draft: &Draft, pods_net: Subnet, findings: &Findings) {
    const KEY: &str = "pods";
    // If the default is too small, the error stands at the nodes: there are too many.
    let place = findings.place(if findings.has(KEY) { KEY } else { "nodes" });
    let default = or_default(KEY, findings);
    let part = node_mask(&draft.arguments).unwrap_or(NODE_MASK);
    let prefix = pods_net.net().prefix_len();
    if part.saturating_sub(prefix) > MOST_PARTS {
        findings.error_at(
            KEY,
            place,
            format!("{pods_net}{default} is too large for parts of /{part}, of which each node gets one: kubeadm refuses it"),
            format!("choose a network of /{} to /{part}", part - MOST_PARTS),
        );
        return;
    }
    // kubeadm's MinimumAddressesInPodSubnet.
    if prefix > SMALLEST_PODS {
        findings.error_at(
            KEY,
            place,
            format!("{pods_net}{default} has fewer addresses than kubeadm takes for pods"),
            format!("choose a network of /{SMALLEST_PODS} or larger, as in 10.244.0.0/16"),
        );
        return;
    }
    let room = if prefix > part { 0 } else { 1_usize << (part - prefix) };
    let kubelets = draft.nodes.iter().flatten().filter(|n| runs_kubelet(n)).count();
    if kubelets > room {
        findings.error_at(
            KEY,
            place,
            format!(
                "each node gets a /{part}, so {pods_net}{default} has room for {room}, and there are {kubelets}"
            ),
            "choose a larger network, as in pods = \"10.128.0.0/9\", or smaller parts of it by node-cidr-mask-size-ipv4 in [controller_manager_args]",
        );
    }
}

fn runs_kubelet(node: &NodeDraft) -> bool {
    node.role.is_none_or(RoleName::runs_kubelet)
}

/// Checks each machine's settings as its kubelet gets them. A conflict in the settings of all kubelets is reported once.
fn check_kubelets(draft: &Draft, findings: &Findings) {
    let Some(version) = draft.kubernetes else { return };
    let runtime = draft.runtime.unwrap_or(RuntimeName::Containerd);
    let nodes = draft.nodes.iter().flatten().filter(|node| runs_kubelet(node));
    let conflicts: Vec<(String, Conflict)> = nodes
        .flat_map(|node| {
            let own = node.key("kubelet");
            let mut found = judge(&draft.kubelet, &node.settings.kubelet, version, runtime, findings, &own);
            found.extend(too_many_pods(draft, node));
            found.into_iter().map(move |conflict| (own.clone(), conflict))
        })
        .collect();
    let mut told: Vec<&Conflict> = Vec::new();
    for (own, conflict) in &conflicts {
        let common = !findings.has(&format!("{own}.{}", conflict.field));
        if !(common && told.contains(&conflict)) {
            conflict.report(findings, "kubelet", own);
        }
        if common {
            told.push(conflict);
        }
    }
}

fn too_many_pods(draft: &Draft, node: &NodeDraft) -> Option<Conflict> {
    const FIELD: &str = "maxPods";
    let part = node_mask(&draft.arguments).unwrap_or(NODE_MASK);
    // Three addresses are taken: the network's own, the broadcast address and the bridge's.
    let room = (1_i64 << (32 - part)) - 3;
    let pods = draft.kubelet.patched(&node.settings.kubelet).get(FIELD)?.as_integer()?;
    (pods > room).then(|| Conflict {
        field: FIELD.to_owned(),
        message: format!("{pods} pods, and each node gets a /{part} with addresses for {room}"),
        remedy: "write less, or give each node more by node-cidr-mask-size-ipv4 in [controller_manager_args]"
            .to_owned(),
        stops: false,
    })
}

fn check_nodes(nodes: &[NodeDraft], subnet: Option<Ipv4Net>, findings: &Findings) {
    let mut addresses: BTreeMap<Ipv4Addr, &DnsName> = BTreeMap::new();
    let mut macs: BTreeMap<MacAddress, &DnsName> = BTreeMap::new();
    for node in nodes {
        if let Some(address) = node.address {
            let ip = address.ip();
            if let Some(other) = addresses.insert(ip, &node.name) {
                findings.error(
                    &node.key("address"),
                    format!("{ip} is {other}'s address already"),
                    "give every node an address of its own",
                );
            }
            if let Some(subnet) = subnet
                && address.subnet() != subnet
            {
                findings.error(
                    &node.key("address"),
                    format!("is in {}, the other nodes are in {subnet}", address.subnet()),
                    "put all nodes into one subnet: they share one gateway, and a VIP is claimed by ARP",
                );
            }
        }
        let cards = node.cards.iter().enumerate().map(|(n, card)| (format!("cards[{n}].mac"), card.mac));
        for (key, mac) in node.mac.map(|mac| ("mac".to_owned(), mac)).into_iter().chain(cards) {
            if let Some(other) = macs.insert(mac, &node.name) {
                findings.error(
                    &node.key(&key),
                    format!("{mac} is {other}'s MAC address already"),
                    "give every card a MAC address of its own; a node's first may be left out, and is derived from its name",
                );
            }
        }
    }
}

fn check_roles(nodes: &[NodeDraft], findings: &Findings) {
    if nodes.iter().any(|n| n.role.is_none()) {
        return;
    }
    let with = |role| nodes.iter().filter(|n| n.role == Some(role)).collect::<Vec<_>>();
    let control_planes = with(RoleName::ControlPlane);
    let Some(last) = control_planes.last() else {
        findings.error_at(
            "nodes",
            findings.place(&nodes.first().map_or("nodes".to_owned(), NodeDraft::path)),
            "there is no control plane",
            "give one node (better three) role = \"control-plane\"",
        );
        return;
    };
    let etcds = with(RoleName::Etcd);
    check_etcd(&etcds, findings);
    // With an external etcd, control planes keep no state, and need no majority once the cluster is formed.
    if control_planes.len().is_multiple_of(2) && etcds.is_empty() {
        let message = match control_planes.len() {
            2 => "2 control planes: both must run for the cluster to be formed and to serve; 3 survive the loss of one"
                .to_owned(),
            all => format!(
                "{all} control planes survive no more failures than {}: etcd needs a majority",
                all - 1
            ),
        };
        findings.warning_at(
            "nodes",
            findings.place(&last.path()),
            message,
            "have an odd number of control planes: 1, 3 or 5",
        );
    }
}

/// The greatest number of etcd machines: more make every write slower for little more safety
/// (<https://etcd.io/docs/v3.5/faq/#what-is-maximum-cluster-size>).
const MOST_ETCDS: usize = 7;

fn check_etcd(nodes: &[&NodeDraft], findings: &Findings) {
    let Some(last) = nodes.last() else { return };
    if let Some(excess) = nodes.get(MOST_ETCDS) {
        findings.error(
            &excess.key("role"),
            format!(
                "{} etcd machines: more than {MOST_ETCDS} only slow every write down, as a majority must have it",
                nodes.len()
            ),
            "have 3 or 5 etcd machines",
        );
    } else if nodes.len().is_multiple_of(2) {
        findings.warning_at(
            "nodes",
            findings.place(&last.path()),
            format!(
                "{} etcd machines survive no more failures than {}: etcd needs a majority",
                nodes.len(),
                nodes.len() - 1
            ),
            "have an odd number of etcd machines: 1, 3, 5 or 7",
        );
    }
}

fn check_gateway(draft: &Draft, subnet: Option<Ipv4Net>, findings: &Findings) {
    let Some(ip) = draft.network.as_ref().and_then(|n| n.gateway) else { return };
    if let Some(subnet) = subnet
        && !is_host_of(subnet, ip)
    {
        findings.error(
            "network.gateway",
            format!("{ip} is not an address of the nodes' subnet {subnet}"),
            "write the router of that subnet",
        );
    }
    if let Some(node) = draft.holder_of(ip) {
        findings.error(
            "network.gateway",
            format!("{ip} is also {node}'s address"),
            "write the address of the router, or give the node another one",
        );
    }
}
