//! Checks the add-ons, the host settings and the kubelet certificates against the rest of the cluster file.

use super::draft::Draft;
use super::metallb::{Metallb, show};
use model::role::types::RuntimeName;
use model::text::input::Findings;

pub fn features(draft: &Draft, findings: &Findings) {
    let features = &draft.features;
    // A warning, because an image from an earlier release may have the operator's own add-on under either name.
    if draft.images.has_addon("metrics-server") && !features.security.kubelet_certificates {
        findings.warning(
            "addons",
            "metrics-server will reject the kubelets' self-signed certificates",
            "set kubelet_certificates = true in [security]",
        );
    }
    match (&features.metallb, draft.images.has_addon("metallb")) {
        (None, false) => {}
        (None, true) => findings.warning(
            "addons",
            "MetalLB has no addresses to assign",
            "add a [metallb] table with `addresses`",
        ),
        (Some(_), false) => findings.error(
            "metallb",
            "MetalLB is configured but is not listed in `addons`",
            "add \"metallb\" to `addons`, or remove the [metallb] table",
        ),
        (Some(metallb), true) => check_pool(draft, metallb, findings),
    }
    let nodes = draft.nodes.as_deref().unwrap_or_default();
    if draft.runtime.is_some_and(|it| it != RuntimeName::Containerd) {
        for key in nodes
            .iter()
            .map(|node| node.key("containerd"))
            .chain(["containerd".into()])
            .filter(|key| findings.has(key))
        {
            findings.error(&key, "has no effect with this `runtime`", "remove this key");
        }
    }
    for node in nodes {
        if node.role.is_some_and(|role| !role.runs_kubelet()) {
            for key in ["containerd", "disks", "kernel_modules", "sysctls"]
                .map(|key| node.key(key))
                .iter()
                .filter(|key| findings.has(key))
            {
                findings.error(key, "applies only to control plane nodes and workers", "remove this key");
            }
        } else if features.security.kubelet_certificates
            && (node.name.as_str() == "kubernetes" || node.name.as_str().starts_with("kubernetes.default"))
        {
            findings.error(
                &node.path(),
                "a kubelet with a certificate for this name could impersonate the API server",
                "rename the node",
            );
        }
    }
}

fn check_pool(draft: &Draft, metallb: &Metallb, findings: &Findings) {
    let (mut subnets, mut taken, mut has_dhcp) = (Vec::new(), Vec::new(), false);
    for node in draft.nodes.iter().flatten() {
        has_dhcp |= node.cards.iter().any(|card| card.address.is_none());
        for address in node.address.into_iter().chain(node.cards.iter().filter_map(|card| card.address)) {
            subnets.push(address.subnet());
            taken.push((address.ip(), node.name.as_str()));
        }
    }
    if let Some(endpoint) = &draft.endpoint {
        let host = endpoint.host.as_ref().and_then(|host| host.to_string().parse().ok());
        taken.extend(endpoint.vip.or(host).map(|address| (address, "the API endpoint")));
    }
    if let Some(network) = &draft.network {
        taken.extend(network.settings.dns.iter().map(|address| (*address, "a DNS server")));
    }
    let node_subnets = draft.subnets(draft.main_subnet());
    for (_, subnet) in &node_subnets {
        subnets.push(subnet.cidr.net());
        taken.push((subnet.gateway, "the gateway"));
    }
    for (at, range) in metallb.addresses.iter().enumerate() {
        let error = |what: &str| {
            findings.error(
                "metallb.addresses",
                format!("{} {what}", show(range)),
                "choose unused addresses in the nodes' subnet",
            )
        };
        match subnets.iter().find(|net| net.contains(range.start()) && net.contains(range.end())) {
            Some(net) if range.contains(&net.network()) || range.contains(&net.broadcast()) => {
                error(&format!("includes the network or broadcast address of {net}"))
            }
            // The subnet of an interface with DHCP is unknown.
            None if !subnets.is_empty() => findings.lenient_if(has_dhcp || findings.is_lenient(), || {
                error("is not within the subnet of a node, so no ARP request for it would arrive")
            }),
            _ => {}
        }
        for dhcp in node_subnets.iter().filter_map(|(_, subnet)| subnet.dhcp_range) {
            if dhcp.first <= *range.end() && *range.start() <= dhcp.last {
                error(&format!("overlaps the DHCP range {dhcp}"));
            }
        }
        if let Some((address, owner)) = taken.iter().find(|(address, _)| range.contains(address)) {
            error(&format!("includes {address}, the address of {owner}"));
        }
        if let Some(other) =
            metallb.addresses[..at].iter().find(|it| it.start() <= range.end() && range.start() <= it.end())
        {
            error(&format!("overlaps {}", show(other)));
        }
    }
}
