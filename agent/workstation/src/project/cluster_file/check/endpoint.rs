//! Checks of `[endpoint]` against the cluster's nodes.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::project::cluster_file::draft::Draft;
use model::ports::{self, API_SERVER};
use model::role::shared::{EndpointKeys, check_vip, node_ports};
use model::role::types::*;
use model::text::input::Findings;

pub fn endpoint(draft: &Draft, subnet: Option<Ipv4Net>, findings: &Findings) {
    let Some(endpoint) = &draft.endpoint else { return };
    if let Some(vip) = endpoint.vip {
        check_vip(vip, subnet, draft.holder_of(vip), findings);
        check_gateway(draft, vip, findings);
    }
    if let Some(HostOrAddress::Name(name)) = &endpoint.host
        && name.is_localhost()
    {
        findings.error(
            "endpoint.host",
            format!("{name} resolves to the loopback address on every node"),
            "use a name that resolves to the endpoint on all nodes, such as kubeapi.example.org",
        );
    }
    let Some(by) = endpoint.by else { return };
    match &endpoint.host {
        Some(host) if by == EndpointBy::External => {
            check_leads_to_an_api_server(draft, host, endpoint.port, findings);
        }
        Some(HostOrAddress::Name(name)) if draft.node_named(name).is_some() => findings.error(
            "endpoint.host",
            format!("{name} is also a node name, so it would resolve to that node's address"),
            "use a dedicated name for the endpoint, such as kubeapi.example.org",
        ),
        _ => {}
    }
    if let Some(port) = endpoint.port.filter(|_| by == EndpointBy::Stacked)
        && node_ports(&draft.arguments).is_some_and(|ports| ports.contains(&port))
    {
        findings.error(
            "endpoint.port",
            format!("port {port} is in the NodePort range, so it may be allocated to a Service"),
            format!("set the port to {}, or remove this key", ports::STACKED_PROXY),
        );
    }
    warn_of_nginx(endpoint, findings);
    check_load_balancers(draft, by, findings);
}

fn check_gateway(draft: &Draft, vip: Ipv4Addr, findings: &Findings) {
    if draft.network.as_ref().and_then(|n| n.gateway) == Some(vip)
        || draft.subnets(None).iter().any(|(_, it)| it.gateway == vip)
    {
        findings.error(
            "endpoint.vip",
            format!("{vip} is also the gateway address"),
            "choose an unused address for the VIP",
        );
    }
}

/// Checks an external endpoint as far as the file allows: if it points to a node, that must be a control plane
/// node, and the port must be the API server port.
fn check_leads_to_an_api_server(draft: &Draft, host: &HostOrAddress, port: Option<u16>, findings: &Findings) {
    let node = match host {
        HostOrAddress::Name(name) => draft.node_named(name),
        HostOrAddress::Address(ip) => draft.node_at(*ip),
    };
    if let Some(node) = node {
        if node.role.is_some_and(|role| role != RoleName::ControlPlane) {
            findings.error(
                "endpoint.host",
                format!("the endpoint points to node {}, which does not run an API server", node.name),
                "use the load balancer address or, if there is only one control plane node, that node's address",
            );
        } else if port.is_some_and(|port| port != ports::API_SERVER) {
            findings.error(
                "endpoint.port",
                format!(
                    "`host` points directly to node {}, whose API server listens on port {API_SERVER}",
                    node.name
                ),
                "remove this key",
            );
        } else if draft.nodes.iter().flatten().filter(|it| it.role == Some(RoleName::ControlPlane)).count()
            > 1
        {
            findings.warning(
                "endpoint.host",
                format!(
                    "the endpoint reaches only {}, so the other control plane nodes add no availability: the API is down while that node restarts, and the loss of its disk needs a restore",
                    node.name
                ),
                "for a new cluster, set by = \"stacked\" and a `vip`. The endpoint of a running cluster cannot change",
            );
        }
        return;
    }
    let HostOrAddress::Address(ip) = host else { return };
    let what = if ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() || ip.is_broadcast() {
        "is not the unicast address of a remote host"
    } else if draft.networking.pods.net().contains(ip) {
        "is in the pod CIDR"
    } else if draft.networking.services.net().contains(ip) {
        "is in the service CIDR"
    } else {
        return;
    };
    findings.error(
        "endpoint.host",
        format!("{ip} {what}"),
        "use the address at which all nodes reach the load balancer",
    );
}

fn warn_of_nginx(endpoint: &EndpointKeys, findings: &Findings) {
    if endpoint.proxy == Some(ProxyKind::Nginx) && endpoint.by != Some(EndpointBy::External) {
        findings.warning(
            "endpoint.proxy",
            "nginx has no active health checks and no stats page: it detects a hung API server only when client connections fail",
            "set proxy = \"haproxy\" unless you need nginx",
        );
    }
}

fn check_load_balancers(draft: &Draft, by: EndpointBy, findings: &Findings) {
    let Some(nodes) = &draft.nodes else { return };
    let mut balancers = nodes.iter().filter(|n| n.role == Some(RoleName::LoadBalancer));
    if by == EndpointBy::LoadBalancer {
        if balancers.next().is_none() && nodes.iter().all(|n| n.role.is_some()) {
            findings.error(
                "endpoint.by",
                "no node has role = \"load-balancer\", so no host can own the VIP",
                "add a load balancer (preferably two), or set by = \"stacked\" to run the VIP on the control plane nodes",
            );
        }
        return;
    }
    for node in balancers {
        findings.error(
            &node.key("role"),
            "this load balancer would be unused, because `endpoint.by` is not \"load-balancer\"",
            "set by = \"load-balancer\" in [endpoint], or remove this node",
        );
    }
}
