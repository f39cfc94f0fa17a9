//! The `[metallb]` table, and the manifest of its address pools.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde_json::json;

use super::Node;
use super::content::RESERVED_PREFIX;
use model::render::document_of;
use model::role::manifest::{Manifest, Mode};
use model::role::types::AddressRange;
use model::text::input::Section;

/// Settings for the "metallb" add-on, which assigns addresses to LoadBalancer Services and announces them with ARP.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, extend("x-source" = "https://metallb.io/concepts/layer2/"))]
pub struct Metallb {
    /// The unused addresses for Services. Each entry is a range, a CIDR or one address, in the subnet of a node's
    /// network interface.
    #[schemars(with = "Vec<String>", length(min = 1), example = ["10.0.0.200-10.0.0.220"])]
    pub addresses: Vec<RangeInclusive<Ipv4Addr>>,
}

impl Metallb {
    pub fn read(mut s: Section<'_, '_>) -> Self {
        const REMEDY: &str =
            "use a list of ascending ranges or CIDRs, such as [\"10.0.0.200-10.0.0.220\", \"10.0.0.224/28\"]";
        let texts: Option<Vec<String>> = s.required("addresses", REMEDY);
        s.finish();
        if texts.as_ref().is_some_and(Vec::is_empty) {
            s.error("addresses", "the list is empty", REMEDY);
        }
        let mut addresses = Vec::new();
        for text in texts.iter().flatten() {
            match parse_range(text) {
                Some(range) => addresses.push(range),
                None => {
                    s.error("addresses", format!("`{text}` is not a valid range of IPv4 addresses"), REMEDY)
                }
            }
        }
        Self { addresses }
    }

    /// Renders a pool for each subnet. MetalLB elects any node to announce an address, whatever its subnet, so an
    /// advertisement lists the nodes that have an interface in the pool's subnet, unless all nodes have one.
    pub fn manifest(&self, nodes: &[Node]) -> Manifest {
        let speakers = Vec::from_iter(nodes.iter().filter(|node| node.role.runs_kubelet()));
        let subnet_of = |range: &RangeInclusive<Ipv4Addr>| {
            nodes.iter().flat_map(subnets).flatten().find(|net| net.contains(range.start()))
        };
        let mut pools: Vec<(Option<Ipv4Net>, Vec<String>)> = Vec::new();
        for range in &self.addresses {
            match pools.iter_mut().find(|(subnet, _)| *subnet == subnet_of(range)) {
                Some((_, ranges)) => ranges.push(show(range)),
                None => pools.push((subnet_of(range), vec![show(range)])),
            }
        }
        let documents = pools.iter().enumerate().flat_map(|(index, (subnet, ranges))| {
            let name = match subnet {
                _ if index == 0 => "kindling".to_owned(),
                Some(subnet) => format!("kindling-{}", subnet.network().to_string().replace('.', "-")),
                None => "kindling-dhcp".to_owned(),
            };
            let attached = speakers.iter().filter(|node| subnets(node).any(|it| it == *subnet));
            let names = Vec::from_iter(attached.map(|node| &node.name));
            let mut advertisement = json!({ "ipAddressPools": [name] });
            // Without such a node, no selection would help, and an empty list is invalid.
            if (1..speakers.len()).contains(&names.len()) {
                advertisement["nodeSelectors"] = json!([{ "matchExpressions":
                    [{ "key": "kubernetes.io/hostname", "operator": "In", "values": names }] }]);
            }
            [("IPAddressPool", json!({ "addresses": ranges })), ("L2Advertisement", advertisement)].map(
                |(kind, spec)| {
                    document_of(json!({ "apiVersion": "metallb.io/v1beta1", "kind": kind, "spec": spec,
                    "metadata": { "name": name, "namespace": "metallb-system" } }))
                },
            )
        });
        let name = format!("{RESERVED_PREFIX}metallb").parse().expect("the name is valid");
        Manifest::new(name, Mode::Sync, &Vec::from_iter(documents).join("---\n"))
    }
}

/// Returns the subnet of each interface. That of an additional interface with DHCP is unknown.
fn subnets(node: &Node) -> impl Iterator<Item = Option<Ipv4Net>> {
    let cards = node.cards.iter().map(|card| card.address.map(|it| it.subnet()));
    [Some(node.address.subnet())].into_iter().chain(cards)
}

pub fn show(range: &RangeInclusive<Ipv4Addr>) -> String {
    format!("{}-{}", range.start(), range.end())
}

fn parse_range(text: &str) -> Option<RangeInclusive<Ipv4Addr>> {
    if let Ok(net) = text.parse::<Ipv4Net>() {
        return (net.addr() == net.network()).then(|| net.network()..=net.broadcast());
    }
    text.trim().parse().ok().map(|AddressRange { first, last }| first..=last)
}
