//! Checks the node subnets, their gateways and DHCP ranges, and that each node is in one of them.

use ipnet::Ipv4Net;

use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::node::NodeDraft;
use crate::project::cluster_file::subnets::NodeSubnet;
use model::role::shared::{FlannelBackend, is_host_of};
use model::role::types::{EndpointBy, HostOrAddress, RoleName};
use model::text::input::Findings;

pub fn subnets(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) {
    let subnets = draft.subnets(main);
    for (n, (path, subnet)) in subnets.iter().enumerate() {
        check_gateway(draft, path, subnet, findings);
        check_dhcp_range(draft, path, subnet, findings);
        if let Some((_, other)) = subnets[..n].iter().find(|(_, it)| it.cidr.overlaps(subnet.cidr.net())) {
            findings.error(
                &format!("{path}.cidr"),
                format!("{} overlaps the node subnet {}", subnet.cidr, other.cidr),
                "list each additional subnet once, with the prefix length of its nodes",
            );
        }
    }
    let nodes = draft.nodes.as_deref().unwrap_or_default();
    if main.is_none() && !subnets.is_empty() && nodes.iter().all(|node| node.dhcp || node.address.is_some()) {
        findings.error("network.gateway", "no node with a static address is in the main subnet", "describe the subnet of the control plane nodes in [network], and only the other subnets in [[network.subnets]]");
    }
    // A node may be in a subnet whose table has an error.
    let are_all_valid = draft.network.iter().flat_map(|it| &it.subnets).all(Option::is_some);
    for node in nodes {
        check_dhcp_keys(node, findings);
        let Some(cidr) = node.cidr(main) else { continue };
        match (subnets.iter().find(|(_, it)| it.cidr.net() == cidr), main) {
            (Some((path, _)), _) if node.dhcp && !findings.has(&format!("{path}.dhcp_range")) => findings.error(
                &node.key("address"),
                format!("this node uses DHCP, but its subnet {cidr} has no `dhcp_range`"),
                format!("set {path}.dhcp_range to the addresses that the DHCP server assigns, as \"FIRST-LAST\""),
            ),
            (None, Some(main)) if cidr != main && are_all_valid => findings.error(
                &node.key(if node.dhcp { "subnet" } else { "address" }),
                format!("this node is in subnet {cidr}, which has no gateway; the main subnet is {main}"),
                format!("correct the value, or add a [[network.subnets]] table with cidr = \"{cidr}\" and its gateway"),
            ),
            _ => {}
        }
    }
    let has_kubelet = |subnet: &NodeSubnet| {
        nodes.iter().any(|node| {
            node.role.is_some_and(RoleName::runs_kubelet) && node.cidr(main) == Some(subnet.cidr.net())
        })
    };
    if draft.flannel.backend == FlannelBackend::HostGw
        && subnets.iter().filter(|(_, it)| has_kubelet(it)).count() > 1
    {
        findings.error(
            "flannel.backend",
            "host-gw cannot route pod traffic between subnets",
            "set backend = \"vxlan\"",
        );
    }
}

fn check_dhcp_keys(node: &NodeDraft, findings: &Findings) {
    if node.dhcp && node.role.is_some_and(|role| role != RoleName::Worker) {
        findings.error(
            &node.key("address"),
            "only a worker can use DHCP: other nodes need this node's address before it boots",
            "specify a static address with its prefix length, such as 10.0.0.11/24",
        );
    }
    if node.address.is_some() && node.subnet.is_some() {
        findings.error(
            &node.key("subnet"),
            "this key applies only with address = \"dhcp\"",
            "remove this key",
        );
    }
}

fn check_gateway(draft: &Draft, path: &str, subnet: &NodeSubnet, findings: &Findings) {
    let (key, NodeSubnet { cidr, gateway, .. }) = (format!("{path}.gateway"), subnet);
    if !is_host_of(cidr.net(), *gateway) {
        findings.error(
            &key,
            format!("{gateway} is not a host address in the node subnet {cidr}"),
            "specify the default gateway of the node subnet",
        );
    }
    if let Some(node) = draft.holder_of(*gateway) {
        findings.error(
            &key,
            format!("{gateway} is also the address of node {node}"),
            "specify the router address, or assign a different address to the node",
        );
    }
}

/// A DHCP worker can obtain a certificate for any address in the range, so the range must exclude the API servers.
fn check_dhcp_range(draft: &Draft, path: &str, subnet: &NodeSubnet, findings: &Findings) {
    let Some(range) = subnet.dhcp_range else { return };
    let error = |what: String| {
        findings.error(
            &format!("{path}.dhcp_range"),
            format!("{range} {what}"),
            "specify the DHCP server's pool, and keep static addresses outside it",
        )
    };
    if ![range.first, range.last].into_iter().all(|address| is_host_of(subnet.cidr.net(), address)) {
        return error(format!("is not within the host addresses of {}", subnet.cidr));
    }
    let mut taken = vec![(subnet.gateway, "the gateway")];
    taken.extend(
        draft.nodes.iter().flatten().filter_map(|node| Some((node.address?.ip(), node.name.as_str()))),
    );
    taken.extend(draft.endpoint.iter().filter_map(|it| Some((it.vip?, "the VIP"))));
    for host in draft.endpoint.iter().flat_map(|it| &it.host).chain(&draft.control_plane.cert_sans) {
        if let HostOrAddress::Address(address) = host {
            taken.push((*address, "the API endpoint"));
        }
    }
    if let Some((address, owner)) = taken.iter().find(|(address, _)| range.contains(*address)) {
        error(format!("includes {address}, the address of {owner}"));
    }
}

/// Returns the subnet of the nodes that can own the VIP, and reports each such node in another subnet.
pub fn vip_subnet(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) -> Option<Ipv4Net> {
    let endpoint = draft.endpoint.as_ref()?;
    let role = match endpoint.by {
        Some(EndpointBy::LoadBalancer) => RoleName::LoadBalancer,
        Some(EndpointBy::Stacked) => RoleName::ControlPlane,
        _ => return main,
    };
    let known = Vec::from_iter(draft.subnets(main).iter().map(|(_, it)| it.cidr.net()));
    let owners = draft.nodes.iter().flatten().filter(|node| node.role == Some(role));
    let owners = Vec::from_iter(
        owners.filter_map(|node| Some((node, node.cidr(main).filter(|it| known.contains(it))?))),
    );
    let with_vip = owners.iter().find(|(_, cidr)| endpoint.vip.is_some_and(|vip| cidr.contains(&vip)));
    let Some((first, shared)) = with_vip.or(owners.first()) else { return main };
    for (node, cidr) in owners.iter().filter(|(_, cidr)| cidr != shared) {
        findings.error(
            &node.key("address"),
            format!("this node is in {cidr} and {} is in {shared}, but the nodes that can own the VIP must share one link", first.name),
            format!("move this node to {shared}, or use an external load balancer with endpoint.by = \"external\""),
        );
    }
    Some(*shared)
}
