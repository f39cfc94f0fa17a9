//! Checks that the IPv6 keys of a dual-stack cluster are complete and consistent.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use ipnet::Ipv4Net;

use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::subnets::NodeSubnet;
use model::role::shared::FlannelBackend;
use model::role::types::{HostAddress6, RoleName};
use model::text::input::{Findings, Reason, Report, Severity};

/// IPv6's minimum MTU, plus the 70 bytes of VXLAN over IPv6.
const MIN_VXLAN_MTU: u16 = 1280 + 70;

pub fn dual_stack(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) {
    let (subnets, nodes) = (draft.subnets(main), draft.nodes.as_deref().unwrap_or_default());
    if !findings.has("pods6") && !findings.has("services6") {
        let gateways =
            subnets.iter().filter_map(|(path, it)| it.gateway6.map(|_| format!("{path}.gateway6")));
        for key in gateways.chain(nodes.iter().filter_map(|node| node.address6.map(|_| node.key("address6"))))
        {
            findings.error(
                &key,
                "IPv6 is supported only in a dual-stack cluster",
                "set `pods6` and `services6`, or remove this key",
            );
        }
        return;
    }
    check_capacity(draft, findings);
    let (mut owners, mut links) = (BTreeMap::new(), BTreeMap::new());
    for node in nodes {
        let key = node.key("address6");
        if !findings.has(&key) && node.role.is_some_and(RoleName::runs_kubelet) {
            findings.error_at(
                &key,
                findings.place(&node.path()),
                "missing: every Kubernetes node of a dual-stack cluster needs an IPv6 address",
                "add a static address with its prefix length, such as address6 = \"fd00::11/64\"",
            );
        }
        let Some(address) = node.address6 else { continue };
        if let Some(other) = owners.insert(address.ip(), &node.name) {
            findings.error(
                &key,
                format!("{} is already assigned to {other}", address.ip()),
                "assign a unique address to each node",
            );
        }
        if let Some(cidr) = [draft.networking.pods6, draft.networking.services6]
            .iter()
            .flatten()
            .find(|it| it.overlaps(address.subnet()))
        {
            findings.error(
                &key,
                format!("the subnet of {address} overlaps the pod or service CIDR {cidr}"),
                "change `pods6` or `services6`",
            );
        }
        let Some((path, subnet)) = subnets.iter().find(|(_, it)| Some(it.cidr.net()) == node.cidr(main))
        else {
            continue;
        };
        check_gateway(&key, address, path, subnet, findings);
        let first = *links.entry(address.subnet()).or_insert(subnet.cidr);
        if first != subnet.cidr {
            findings.error(
                &key,
                format!("{} is already in use on the link of {first}", address.subnet()),
                "use a separate IPv6 prefix in each subnet",
            );
        }
    }
}

fn check_gateway(key: &str, address: HostAddress6, path: &str, subnet: &NodeSubnet, findings: &Findings) {
    let gateway_key = format!("{path}.gateway6");
    let cause = match subnet.gateway6 {
        None if !findings.has(&gateway_key) => format!("the subnet {} has no IPv6 gateway", subnet.cidr),
        Some(gateway) if gateway == address.ip() => format!("{gateway} is also the address of the gateway"),
        Some(gateway) if !gateway.is_unicast_link_local() && !address.subnet().contains(&gateway) => {
            format!("the IPv6 gateway {gateway} is neither link-local nor in {}", address.subnet())
        }
        _ => return,
    };
    findings.error(key, cause, format!("set {gateway_key} to the router's address, or correct this address"));
}

fn check_capacity(draft: &Draft, findings: &Findings) {
    let required =
        draft.nodes.iter().flatten().filter(|node| node.role.is_some_and(RoleName::runs_kubelet)).count();
    if let Some(pods) = draft.networking.pods6
        && let prefix @ 48..=64 = pods.net().prefix_len()
        && required > 1 << (64 - prefix)
    {
        findings.error(
            "pods6",
            format!("{pods} is too small: each of the {required} nodes needs a /64"),
            "use a shorter prefix length: a /56 supports 256 nodes",
        );
    }
    let uses_vxlan = draft.images.addons.iter().any(|it| it == "flannel")
        && draft.flannel.backend == FlannelBackend::Vxlan;
    if uses_vxlan && draft.network.iter().filter_map(|it| it.settings.mtu).any(|mtu| mtu < MIN_VXLAN_MTU) {
        findings.error(
            "network.mtu",
            "this MTU is too small for IPv6 over VXLAN",
            format!("use an MTU of at least {MIN_VXLAN_MTU}"),
        );
    }
}

/// Rewrites the error of each key that accepts IPv4 addresses but was given an IPv6 address.
pub fn explain_unsupported(mut report: Report) -> Report {
    for problem in report
        .problems
        .iter_mut()
        .filter(|it| it.reason == Reason::InvalidValue && it.severity == Severity::Error)
    {
        let value = report.source.text.get(problem.span.clone()).unwrap_or_default();
        let mut words = value.split(|c: char| !c.is_ascii_alphanumeric() && !":.".contains(c));
        if value.starts_with('{') || !words.any(|word| word.parse::<Ipv6Addr>().is_ok()) {
            continue;
        }
        problem.remedy = match problem.key.rsplit('.').next().unwrap_or_default() {
            "to" | "via" => "use IPv4 in static routes".into(),
            "address" if problem.key.contains(".cards[") => "use IPv4 on additional interfaces".into(),
            key @ ("pods" | "services" | "address" | "gateway") => format!(
                "specify only the IPv4 value here, and the IPv6 value in `{key}6`. IPv6-only clusters are not supported"
            ),
            "vip" | "dns" | "cidr" | "subnet" | "dhcp_range" | "addresses" | "etcd" | "kube_proxy" => {
                "use IPv4, also in a dual-stack cluster".into()
            }
            "host" | "ntp" | "cert_sans" | "mirrors" | "image_repository" | "endpoint" | "http_proxy"
            | "https_proxy" | "no_proxy" => "use a DNS name or an IPv4 address".into(),
            _ => continue,
        };
        problem.message = "IPv6 is not supported for this key".into();
    }
    report
}
