//! Describes the cluster's networks, its endpoint and its nodes in the keys of the cluster file.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde_json::{Value, json};

use super::labels::{self, CONTROL_PLANE};
use super::notes::{NEW_CLUSTER, Notes};
use super::observed::Observed;
use super::site::Site;
use crate::client::kubernetes::json::{entries, text};
use host::api::objects::Node;
use model::ports::API_SERVER;
use model::role::types::HostOrAddress;

/// Parts of the keys of taints that a controller sets to report a condition of the old machine.
const CONDITION_TAINTS: [&str; 6] = [
    "node.kubernetes.io/",
    "node.cloudprovider.",
    "node.cilium.io/",
    "ToBeDeletedByClusterAutoscaler",
    "DeletionCandidateOfClusterAutoscaler",
    "weave.works/kured",
];

/// Returns the cluster file without the flags and the kubelet settings. A null stands for a missing key.
pub fn describe(observed: &Observed, site: &Site, notes: &mut Notes) -> Value {
    let (config, networking) = (&observed.config, &observed.config["networking"]);
    let cidr = |field: &str, is_ipv6: bool| {
        text(&networking[field]).split(',').find(|it| !it.is_empty() && it.contains(':') == is_ipv6)
    };
    if text(&networking["serviceSubnet"]).split(',').next().is_some_and(|it| it.contains(':')) {
        notes.refuse(
            "networking.serviceSubnet",
            "IPv6 is the cluster's primary address family, and Kindling requires IPv4",
            NEW_CLUSTER,
        );
    }
    let mut table = json!({
        "version": 1,
        "name": site.name.as_ref().map_or(text(&config["clusterName"]), |it| it.as_str()),
        "kubernetes": config["kubernetesVersion"],
        "adopted": true,
        "runtime": runtime(observed, notes),
        "pods": cidr("podSubnet", false),
        "services": cidr("serviceSubnet", false),
        "pods6": cidr("podSubnet", true),
        "services6": cidr("serviceSubnet", true),
        "dns_domain": networking["dnsDomain"].as_str().filter(|it| *it != "cluster.local"),
        "image_repository": config["imageRepository"].as_str().filter(|it| *it != "registry.k8s.io"),
        "addons": [],
        "cert_sans": Some(certificate_names(config, notes)).filter(|it| !it.is_empty()),
        "endpoint": endpoint(observed, site),
        "network": network(site),
    });
    match &observed.kube_proxy {
        None => table["kube_proxy"]["enabled"] = false.into(),
        Some(proxy) => {
            table["kube_proxy"]["mode"] = json!(proxy["mode"].as_str().filter(|it| !it.is_empty()));
            table["kube_proxy"]["strict_arp"] = json!(proxy["ipvs"]["strictARP"].as_bool().filter(|it| *it));
            table["metrics"]["kube_proxy"] =
                json!(text(&proxy["metricsBindAddress"]).starts_with("0.0.0.0").then_some("0.0.0.0"));
        }
    }
    for node in &observed.nodes {
        table["nodes"][node.name()] = describe_node(node, site, cidr("podSubnet", true).is_some(), notes);
    }
    // A load balancer with a Node's name has been refused.
    for (name, address) in site
        .load_balancers
        .iter()
        .filter(|(name, _)| observed.nodes.iter().all(|it| it.name() != name.as_str()))
    {
        table["nodes"][name.as_str()] = json!({ "role": "load-balancer", "address": with_prefix(name.as_str(), Some(*address), site, notes) });
    }
    table
}

fn certificate_names<'c>(config: &'c Value, notes: &mut Notes) -> Vec<&'c str> {
    let names = entries(&config["apiServer"]["certSANs"]).iter().map(text);
    let (valid, invalid): (Vec<&str>, Vec<&str>) = names.partition(|it| it.parse::<HostOrAddress>().is_ok());
    for name in invalid {
        notes.omit(
            "cert_sans",
            &format!("the cluster file does not accept {name}"),
            "check that no client reaches the API under this name",
        );
    }
    valid
}

fn runtime(observed: &Observed, notes: &mut Notes) -> Option<&'static str> {
    let names = BTreeSet::from_iter(
        observed
            .nodes
            .iter()
            .filter_map(|it| Some(it.status.node_info.container_runtime_version.split_once(':')?.0)),
    );
    match Vec::from_iter(names)[..] {
        ["containerd"] => None,
        ["docker"] => Some("docker"),
        ["cri-o"] => Some("crio"),
        ref names => {
            notes.omit(
                "runtime",
                &format!("the nodes use {}, and all new nodes will use containerd", names.join(" and ")),
                "to choose another one, set `runtime`",
            );
            None
        }
    }
}

fn endpoint(observed: &Observed, site: &Site) -> Value {
    // The missing endpoint has been reported. A placeholder lets the other settings be checked.
    let (host, port) = observed.endpoint().unwrap_or(("kubeapi.invalid", API_SERVER));
    let by = match site.vip {
        None => "external",
        Some(_) if site.load_balancers.is_empty() => "stacked",
        Some(_) => "load-balancer",
    };
    json!({ "by": by, "host": host, "port": port, "vip": site.vip, "proxy": (by == "stacked" && port != API_SERVER).then_some("haproxy") })
}

/// The first gateway of each family belongs to the main subnet, the second one to the next subnet, and so on.
fn network(site: &Site) -> Value {
    let (ipv4, ipv6): (Vec<&IpNet>, Vec<&IpNet>) = site.gateways.iter().partition(|it| it.addr().is_ipv4());
    let gateway = |list: &[&IpNet], n: usize| list.get(n).map(|it| it.addr());
    let subnet = |n: usize| json!({ "cidr": ipv4[n].trunc().to_string(), "gateway": gateway(&ipv4, n), "gateway6": gateway(&ipv6, n) });
    let subnets = Vec::from_iter((1..ipv4.len()).map(subnet));
    json!({
        "gateway": gateway(&ipv4, 0),
        "gateway6": gateway(&ipv6, 0),
        "dns": Some(&site.dns).filter(|it| !it.is_empty()),
        "subnets": Some(subnets).filter(|it| !it.is_empty()),
    })
}

fn with_prefix(name: &str, address: Option<Ipv4Addr>, site: &Site, notes: &mut Notes) -> Option<String> {
    let found = address.and_then(|ip| {
        Some(format!("{ip}/{}", site.gateways.iter().find(|it| it.contains(&IpAddr::V4(ip)))?.prefix_len()))
    });
    if found.is_none() {
        let cause = address.map_or("the Node has no internal IPv4 address".into(), |ip| {
            format!("{ip} is not in the subnet of any gateway")
        });
        notes.refuse(
            &format!("nodes.{name}.address"),
            &cause,
            "pass the gateway of the node's subnet with --gateway ADDRESS/PREFIX",
        );
    }
    found
}

fn describe_node(node: &Node, site: &Site, is_dual_stack: bool, notes: &mut Notes) -> Value {
    let internal =
        || node.status.addresses.iter().filter(|it| it.kind == "InternalIP").map(|it| it.address.as_str());
    let prefix6 = site.gateways.iter().find(|it| it.addr().is_ipv6()).map_or(64, IpNet::prefix_len);
    let taints =
        node.spec.taints.iter().filter(|it| !CONDITION_TAINTS.iter().any(|part| it.key.contains(part)));
    let taints = Vec::from_iter(taints.map(|it| {
        let value = it.value.iter().filter(|it| !it.is_empty()).map(|it| format!("={it}"));
        format!("{}{}:{}", it.key, String::from_iter(value), it.effect)
    }));
    let default = Vec::from_iter(node.is_control_plane().then(|| format!("{CONTROL_PLANE}:NoSchedule")));
    json!({
        "role": if node.is_control_plane() { "control-plane" } else { "worker" },
        "address": with_prefix(node.name(), internal().find_map(|it| it.parse().ok()), site, notes),
        "address6": internal().find(|it| is_dual_stack && it.contains(':')).map(|it| format!("{it}/{prefix6}")),
        "labels": labels::of_node(node, notes),
        "taints": (taints != default).then_some(taints),
    })
}
