//! Checks the additional network interfaces, and the static routes of all interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::routes::Route;
use model::role::shared::{Networking, is_host_of};
use model::role::types::{DnsName, HostOrAddress, Subnet};
use model::text::input::Findings;

pub fn interfaces(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) {
    check_cards(draft, main, findings);
    let subnets = draft.subnets(main);
    for (path, subnet) in &subnets {
        let own = subnet.cidr.net();
        check_routes(draft, path, &subnet.routes, Some(own), &[own], &mut BTreeSet::new(), findings);
    }
    // The replies of other nodes would arrive through the primary interface.
    let node_subnets = Vec::from_iter(subnets.iter().map(|(_, it)| it.cidr.net()));
    for node in draft.nodes.iter().flatten() {
        let primary = subnets.iter().filter(|(_, it)| Some(it.cidr.net()) == node.cidr(main));
        let primary_routes =
            Vec::from_iter(primary.flat_map(|(_, it)| &it.routes).map(|route| route.to.net()));
        let mut destinations = primary_routes.iter().copied().collect();
        let card_subnets = Vec::from_iter(node.cards.iter().filter_map(|card| Some(card.address?.subnet())));
        let uncaptured =
            Vec::from_iter(primary_routes.into_iter().chain(node.cidr(main)).chain(card_subnets.clone()));
        let mut networks = BTreeSet::new();
        for (n, card) in node.cards.iter().enumerate() {
            let (path, own) = (node.key(&format!("cards[{n}]")), card.address.map(|it| it.subnet()));
            let reserved = Vec::from_iter(node_subnets.iter().chain(&card_subnets).copied());
            check_routes(draft, &path, &card.keys.routes, own, &reserved, &mut destinations, findings);
            for (n, route) in card.keys.routes.iter().enumerate() {
                let path = format!("{path}.routes[{n}]");
                check_capture(draft, &path, route, &node_subnets, &uncaptured, findings);
                if card.address.is_some_and(|address| address.ip() == route.via) {
                    let message = format!("{} is this interface's own address", route.via);
                    findings.error(
                        &format!("{path}.via"),
                        message,
                        "specify a router in the interface's subnet",
                    );
                }
            }
            if let Some(network) = card.keys.network().filter(|it| !networks.insert(it.clone())) {
                findings.error(
                    &format!("{path}.link"),
                    format!("another interface of this node is connected to {network}"),
                    "remove one of the two interfaces",
                );
            }
        }
    }
}

/// `own` is the interface's subnet, if it is known. No route may lead into the networks in `reserved`.
fn check_routes(
    draft: &Draft,
    path: &str,
    routes: &[Route],
    own: Option<Ipv4Net>,
    reserved: &[Ipv4Net],
    destinations: &mut BTreeSet<Ipv4Net>,
    findings: &Findings,
) {
    let Networking { pods, services, .. } = &draft.networking;
    for (n, Route { to, via }) in routes.iter().enumerate() {
        let error = |key: &str, message: String, remedy: &str| {
            findings.error(&format!("{path}.routes[{n}].{key}"), message, remedy)
        };
        let around =
            reserved.iter().copied().chain([pods.net(), services.net()]).find(|net| net.contains(&to.net()));
        if to.net().prefix_len() == 0 {
            error(
                "to",
                "the default route always uses the subnet's `gateway`".into(),
                "specify a smaller network",
            );
        } else if let Some(net) = around {
            error("to", format!("{to} is inside {net}, which the cluster uses"), "remove this route");
        } else if !destinations.insert(to.net()) {
            error("to", format!("there is already a route to {to}"), "remove one of the two routes");
        }
        if let Some(own) = own.filter(|own| !is_host_of(*own, *via)) {
            error(
                "via",
                format!("{via} is not a host address in {own}"),
                "specify a router in the interface's subnet",
            );
        }
    }
}

/// Reports the cluster's traffic that a route of an additional interface would take from the primary one. `others` are
/// the node's other routes, which win if they are more specific.
fn check_capture(
    draft: &Draft,
    path: &str,
    route: &Route,
    node_subnets: &[Ipv4Net],
    others: &[Ipv4Net],
    findings: &Findings,
) {
    let (key, to) = (format!("{path}.to"), route.to.net());
    let captures = |net: &Ipv4Net| {
        to.contains(net) && !others.iter().any(|it| it.contains(net) && it.prefix_len() > to.prefix_len())
    };
    let remedy = |net: Ipv4Net| {
        format!(
            "specify a smaller network, or add a route to {net} through the gateway to the `routes` of this node's subnet"
        )
    };
    if findings.has_error_at(&key) {
        return;
    }
    let endpoint = draft.endpoint.as_ref().and_then(|endpoint| match endpoint.host {
        Some(HostOrAddress::Address(address)) => Some(("the API endpoint", address.into())),
        _ => None,
    });
    let dns = draft.network.iter().flat_map(|network| &network.settings.dns);
    if let Some((what, net)) = node_subnets
        .iter()
        .map(|net| ("the node subnet", *net))
        .chain(endpoint)
        .find(|(_, net)| captures(net))
    {
        findings.error(
            &key,
            format!("{to} includes {what} {net}, whose traffic must use the primary interface"),
            remedy(net),
        );
    } else if let Some(server) = dns.map(|it| Ipv4Net::from(*it)).find(captures) {
        findings.warning(
            &key,
            format!("{to} includes the DNS server {}, so DNS queries use this interface", server.addr()),
            remedy(server),
        );
    }
}

/// Two interfaces in one subnet reply to each other's ARP requests, and an overlapping subnet captures pod traffic.
fn check_cards(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) {
    let Networking { pods, services, .. } = &draft.networking;
    let mut addresses: BTreeMap<Ipv4Addr, &DnsName> = BTreeMap::new();
    for node in draft.nodes.iter().flatten() {
        let mut own: Vec<Ipv4Net> = node.cidr(main).into_iter().collect();
        for (n, address) in node.cards.iter().enumerate().filter_map(|(n, card)| Some((n, card.address?))) {
            let key = node.key(&format!("cards[{n}].address"));
            let subnet = Subnet::from(address.subnet());
            if let Some(taken) = own.iter().find(|net| subnet.overlaps(**net)) {
                findings.error(
                    &key,
                    format!(
                        "{address} overlaps {taken}, the subnet of another network interface on {}",
                        node.name
                    ),
                    "use a separate subnet for each network interface",
                );
            }
            if let Some(taken) = [pods, services].into_iter().find(|net| net.overlaps(address.subnet())) {
                findings.error(
                    &key,
                    format!("the subnet of {address} overlaps the pod or service CIDR {taken}"),
                    "choose an unused subnet, or change the `pods` or `services` CIDR",
                );
            }
            if let Some(other) = addresses.insert(address.ip(), &node.name).or(draft.holder_of(address.ip()))
            {
                findings.error(
                    &key,
                    format!("{} is already assigned to {other}", address.ip()),
                    "assign a unique address to each network interface",
                );
            }
            own.push(address.subnet());
        }
    }
}
