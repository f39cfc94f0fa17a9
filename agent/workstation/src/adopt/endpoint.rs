//! Finds out what serves the cluster's endpoint, and whether the new nodes can take it over.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};

use serde_json::Value;

use super::labels::OLD_NODE_LABEL;
use super::notes::Notes;
use super::observed::{Observed, STATIC_POD};
use super::site::Site;
use crate::client::kubernetes::json::{entries, text};
use host::api::kubeconfig;
use host::api::objects::Node;
use host::route::Target;
use model::text::output::short_list;

const ENDPOINT_REMEDY: &str = "put a VIP or a load balancer in front of the API servers. Then add its address to their certificates, \
    and set it in kubeadm-config, in cluster-info, in kube-proxy's ConfigMap and in all kubeconfigs";

pub fn check(observed: &Observed, site: &Site, notes: &mut Notes) {
    check_endpoint(observed, site, notes);
    site.vip.into_iter().for_each(|vip| check_vip(observed, site, vip, notes));
    check_load_balancers(observed, site, notes);
    observed.node_pods.iter().for_each(|(name, pod)| check_pod(observed, site, name, pod, notes));
    let server = observed.kube_proxy_server.as_deref().and_then(|url| kubeconfig::host_and_port(url).ok());
    if server.is_some_and(|(host, port)| Target::new(&host, port).is_loopback()) {
        notes.refuse(
            "kube-proxy",
            "it reaches the API through a proxy on each node, which a new node does not run",
            "set `server` to the cluster's endpoint with `kubectl -n kube-system edit configmap kube-proxy`",
        );
    }
}

fn check_endpoint(observed: &Observed, site: &Site, notes: &mut Notes) {
    const ABOUT: &str = "controlPlaneEndpoint";
    let Some((host, port)) = observed.endpoint() else {
        return notes.refuse(
            ABOUT,
            "the cluster has none, so kubeadm cannot add a control plane node",
            ENDPOINT_REMEDY,
        );
    };
    // With a VIP, the name needs no DNS record.
    let addresses: Vec<IpAddr> = match site.vip {
        Some(vip) => host.parse().into_iter().chain([vip.into()]).collect(),
        None => (host, port).to_socket_addrs().into_iter().flatten().map(|it| it.ip()).collect(),
    };
    let is_endpoint =
        |node: &&Node| node.name() == host || node.address().is_some_and(|it| addresses.contains(&it.into()));
    if let Some(node) = observed.nodes.iter().find(is_endpoint) {
        notes.refuse(
            ABOUT,
            &format!(
                "the endpoint is node {}, so the API would stop when that node is replaced",
                node.name()
            ),
            ENDPOINT_REMEDY,
        );
    } else if addresses.is_empty() {
        notes.refuse(
            ABOUT,
            &format!("{host} does not resolve, and a new node will not have the old nodes' /etc/hosts"),
            "add a DNS record, or pass --vip",
        );
    }
}

fn check_vip(observed: &Observed, site: &Site, vip: Ipv4Addr, notes: &mut Notes) {
    let Some((_, port)) = observed.endpoint() else { return };
    if !(site.serves_cluster)((vip, port).into(), &observed.ca) {
        notes.refuse(
            "--vip",
            &format!("no API server of this cluster responds at {vip}:{port}"),
            "pass the address that the endpoint has today, and check that this workstation can reach it",
        );
    }
}

/// With the wrong role, `kindling node remove` would not check etcd's quorum.
fn check_load_balancers(observed: &Observed, site: &Site, notes: &mut Notes) {
    let short_name = |name: &str| name.split('.').next().map(str::to_owned);
    for (name, address) in &site.load_balancers {
        let is_same =
            |it: &&Node| it.address() == Some(*address) || short_name(it.name()) == short_name(name.as_str());
        if let Some(node) = observed.nodes.iter().find(is_same) {
            let remedy = if node.is_control_plane() {
                "omit --load-balancer: with --vip alone, the control plane nodes share the VIP"
            } else {
                "omit --load-balancer, so that the new control plane nodes share the VIP, or pass hosts that are not Nodes"
            };
            let cause = format!("this is the Node {}, and a load balancer runs no kubelet", node.name());
            notes.refuse(&format!("--load-balancer {name}"), &cause, remedy);
        }
    }
}

fn containers(pod: &Value) -> &[Value] {
    entries(&pod["spec"]["containers"])
}

fn runs_image(pod: &Value, name: &str) -> bool {
    let last_part = |container| text(container).rsplit('/').next().and_then(|it| it.split([':', '@']).next());
    containers(pod)
        .iter()
        .any(|it| last_part(&it["image"]).is_some_and(|it| it == name || it == format!("{name}-iptables")))
}

/// kube-vip has an environment variable and a flag for each mode (kube-vip's pkg/kubevip/config_envvar.go).
fn has_mode(pod: &Value, variable: &str, flag: &str) -> bool {
    containers(pod).iter().any(|container| {
        let is_on = |it: &Value| {
            it["name"] == variable && ["true", "t", "1"].contains(&&*text(&it["value"]).to_lowercase())
        };
        entries(&container["env"]).iter().any(is_on)
            || entries(&container["args"]).iter().any(|it| it == flag)
    })
}

fn excludes_new_nodes(pod: &Value) -> bool {
    pod["spec"]["nodeSelector"][OLD_NODE_LABEL].is_string()
}

fn check_pod(observed: &Observed, site: &Site, name: &str, pod: &Value, notes: &mut Notes) {
    let (is_static, is_kube_vip) = (name.starts_with(STATIC_POD), runs_image(pod, "kube-vip"));
    let serves_endpoint = match is_kube_vip {
        true => has_mode(pod, "cp_enable", "--controlplane"),
        false => is_static && runs_image(pod, "keepalived"),
    };
    match (serves_endpoint, is_static, site.vip.is_some()) {
        (true, true, false) => notes.refuse(
            name,
            "it serves the endpoint, which would vanish with the last old node",
            "pass --vip with the endpoint's address instead of --external-endpoint",
        ),
        (true, false, true) if !excludes_new_nodes(pod) => notes.refuse(
            name,
            "it serves the endpoint, and would compete with keepalived on the new nodes",
            "label the old control plane nodes with kindling/old=true, add that label to its nodeSelector, and delete it after the migration",
        ),
        (true, true, true) if has_mode(pod, "bgp_enable", "--bgp") => notes.refuse(
            name,
            "it announces the endpoint by BGP, and Kindling's VIP uses ARP",
            "run kube-vip as a DaemonSet, or use a separate load balancer, and pass --external-endpoint",
        ),
        (true, _, true) => notes.omit(name, "keepalived on the new nodes takes over the VIP", "none is needed"),
        (true, false, false) => notes.omit(
            name,
            "it serves the endpoint, and must also work on the new control plane nodes",
            "check its pod on the first new control plane node before you replace the second",
        ),
        (false, true, _) => notes.omit(
            name,
            "a new node runs no other static pods",
            "if the new nodes need it, run it as a DaemonSet. They need no proxy for the Kubernetes API",
        ),
        (false, false, _) => {}
    }
    if is_static && is_kube_vip && has_mode(pod, "svc_enable", "--services") {
        notes.omit(
            "LoadBalancer Services",
            &format!(
                "{name} announces their addresses, which vanish with the last old node: {}",
                short_list(&observed.load_balancer_services)
            ),
            "before you replace a control plane node, announce them with a DaemonSet of kube-vip or MetalLB",
        );
    }
}
