//! Checks of keys that depend on each other. They run on a draft, in which any value may be missing.

mod addresses;
mod endpoint;
mod features;
pub mod files;
mod flags;
mod host_ports;
mod interfaces;
pub mod ipv6;
mod network_policies;
mod subnets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::draft::Draft;
use super::node::NodeDraft;
use addresses::addresses;
use endpoint::endpoint;
pub use host_ports::host_ports;
use model::role::shared::kubelet::{Conflict, judge};
use model::role::shared::{NODE_MASK, Networking, node_mask};
use model::role::types::*;
use model::role::{NEWEST_MINOR, OLDEST_KUBERNETES};
use model::text::input::Findings;
pub use network_policies::network_policies;

/// Checks the optional settings and the component flags.
pub fn settings(draft: &Draft, findings: &Findings) {
    features::features(draft, findings);
    for flags in flags::Flags::all(draft, findings) {
        flags.check_combinations(&draft.features.security);
        files::files(&flags, &draft.features);
    }
}

pub fn cluster(draft: &Draft, findings: &Findings) {
    let subnet = draft.main_subnet();
    check_version(draft, findings);
    check_networks(draft, subnet, findings);
    if let Some(nodes) = &draft.nodes {
        check_nodes(nodes, findings);
        check_roles(nodes, findings);
    }
    interfaces::interfaces(draft, subnet, findings);
    check_kubelets(draft, findings);
    subnets::subnets(draft, subnet, findings);
    ipv6::dual_stack(draft, subnet, findings);
    addresses(draft, subnet, findings);
    endpoint(draft, subnets::vip_subnet(draft, subnet, findings), findings);
    // Not among errors: an invalid `image_repository` or pool looks like a missing one.
    if !findings.has_errors() {
        check_docker_images(draft, findings);
        check_schedulable(draft.nodes.as_deref().unwrap_or_default(), findings);
    }
}

fn check_version(draft: &Draft, findings: &Findings) {
    let Some(version) = draft.kubernetes else { return };
    if version < OLDEST_KUBERNETES {
        findings.error(
            "kubernetes",
            format!("{version} is older than {OLDEST_KUBERNETES}, the oldest supported version"),
            "choose a newer version and bake an image with it",
        );
    } else if version.minor > NEWEST_MINOR {
        findings.warning(
            "kubernetes",
            format!("{version} is newer than v1.{NEWEST_MINOR}, the newest version that this kindling binary supports"),
            "upgrade kindling if a newer release exists; this binary treats the version as the newest supported one",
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
             without a registry cannot pull them again",
            "set image_repository to a registry that the nodes can reach (\"registry.k8s.io\" with internet access), \
             and make the add-ons' images available too; or choose runtime = \"containerd\"",
        );
    }
}

/// kubeadm taints a control plane node unless it has `taints`.
fn check_schedulable(nodes: &[NodeDraft], findings: &Findings) {
    let kubelets = || nodes.iter().filter(|node| runs_kubelet(node));
    if let Some(first) = kubelets().next()
        && kubelets().all(|node| node.role == Some(RoleName::ControlPlane) && node.settings.taints.is_none())
    {
        findings.warning_at(
            "nodes",
            findings.place(&first.path()),
            "no node accepts workloads: the cluster has no workers, and control plane nodes are tainted by default",
            "add a worker, or set `taints = []` on the control plane nodes",
        );
    }
}

fn check_networks(draft: &Draft, main: Option<Ipv4Net>, findings: &Findings) {
    let Networking { pods, services, .. } = &draft.networking;
    for subnet in main.into_iter().chain(draft.subnets(None).iter().map(|(_, it)| it.cidr.net())) {
        for (key, net) in [("pods", pods), ("services", services)] {
            if net.overlaps(subnet) {
                findings.error(
                    key,
                    format!("{net}{} overlaps the node subnet {subnet}", or_default(key, findings)),
                    "choose a private CIDR that is not used elsewhere",
                );
            }
        }
    }
    check_room(draft, *pods, findings);
}

/// Marks a value in a message as the default if the file omits the key.
fn or_default(key: &str, findings: &Findings) -> &'static str {
    if findings.has(key) { "" } else { " (the default)" }
}

/// kubeadm's PodSubnetNodeMaskMaxDiff: more parts than 2 to this are refused.
const MOST_PARTS: u8 = 16;
/// The longest prefix of the pod CIDR: ten addresses at least, and the network's own and its broadcast address.
const SMALLEST_PODS: u8 = 28;

/// Checks that the pod CIDR is large enough for all nodes. The controller manager allocates each node a subnet, a /24 by
/// default.
fn check_room(draft: &Draft, pods_net: Subnet, findings: &Findings) {
    const KEY: &str = "pods";
    // If the default is too small, the error points to `[nodes]`, because there are too many nodes.
    let place = findings.place(if findings.has(KEY) { KEY } else { "nodes" });
    let default = or_default(KEY, findings);
    let part = node_mask(&draft.arguments).unwrap_or(NODE_MASK);
    let prefix = pods_net.net().prefix_len();
    if part.saturating_sub(prefix) > MOST_PARTS {
        findings.error_at(
            KEY,
            place,
            format!("kubeadm rejects the pod CIDR {pods_net}{default}: it is too large for the node CIDR mask size /{part}"),
            format!("choose a pod CIDR with a prefix length from /{} to /{part}", part - MOST_PARTS),
        );
        return;
    }
    // kubeadm's MinimumAddressesInPodSubnet.
    if prefix > SMALLEST_PODS {
        findings.error_at(
            KEY,
            place,
            format!("the pod CIDR {pods_net}{default} has fewer addresses than kubeadm requires"),
            format!("choose a pod CIDR of size /{SMALLEST_PODS} or larger, such as 10.244.0.0/16"),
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
                "the pod CIDR {pods_net}{default} is too small: each node needs a /{part} subnet (available: {room}, required: {kubelets})"
            ),
            "choose a larger pod CIDR, such as pods = \"10.128.0.0/9\", or increase node-cidr-mask-size-ipv4 in [controller_manager_args]",
        );
    }
}

fn runs_kubelet(node: &NodeDraft) -> bool {
    node.role.is_none_or(RoleName::runs_kubelet)
}

/// Checks each node's effective kubelet settings. A conflict in the settings of all kubelets is reported once.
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
        message: format!("{pods} pods exceed the {room} pod IP addresses in each node's /{part} subnet"),
        remedy: "lower maxPods, or enlarge the node subnets by lowering node-cidr-mask-size-ipv4 in [controller_manager_args]"
            .to_owned(),
        stops: false,
    })
}

fn check_nodes(nodes: &[NodeDraft], findings: &Findings) {
    let mut addresses: BTreeMap<Ipv4Addr, &DnsName> = BTreeMap::new();
    let mut names = BTreeSet::new();
    for node in nodes {
        if let Some(address) = node.address {
            let ip = address.ip();
            if let Some(other) = addresses.insert(ip, &node.name) {
                findings.error(
                    &node.key("address"),
                    format!("{ip} is already assigned to {other}"),
                    "assign a unique address to each node",
                );
            }
        }
        if !names.insert(&node.name) {
            findings.error(
                &node.path(),
                format!("[nodes] already has a node named {}", node.name),
                "rename that node, or add its number to the pool's `omit`",
            );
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
            "the cluster has no control plane node",
            "set role = \"control-plane\" on at least one node (preferably three)",
        );
        return;
    };
    let etcds = with(RoleName::Etcd);
    check_etcd(&etcds, findings);
    // With an external etcd, control plane nodes are stateless and need no quorum after cluster bootstrap.
    if control_planes.len().is_multiple_of(2) && etcds.is_empty() {
        let message = match control_planes.len() {
            2 => "2 control plane nodes tolerate no failure: both must be running to bootstrap the cluster and to serve requests; 3 nodes tolerate one failure"
                .to_owned(),
            all => format!(
                "{all} control plane nodes tolerate no more failures than {}, because etcd requires quorum",
                all - 1
            ),
        };
        findings.warning_at(
            "nodes",
            findings.place(&last.path()),
            message,
            "use an odd number of control plane nodes: 1, 3 or 5",
        );
    }
}

/// The maximum number of external etcd nodes: more nodes slow down every write and add little fault tolerance
/// (<https://etcd.io/docs/v3.5/faq/#what-is-maximum-cluster-size>).
const MOST_ETCDS: usize = 7;

fn check_etcd(nodes: &[&NodeDraft], findings: &Findings) {
    let Some(last) = nodes.last() else { return };
    if let Some(excess) = nodes.get(MOST_ETCDS) {
        findings.error(
            &excess.key("role"),
            format!(
                "{} external etcd nodes exceed the maximum of {MOST_ETCDS}: more members only slow down writes, which a quorum must acknowledge",
                nodes.len()
            ),
            "use 3 or 5 external etcd nodes",
        );
    } else if nodes.len().is_multiple_of(2) {
        findings.warning_at(
            "nodes",
            findings.place(&last.path()),
            format!(
                "{} external etcd nodes tolerate no more failures than {}, because etcd requires quorum",
                nodes.len(),
                nodes.len() - 1
            ),
            "use an odd number of external etcd nodes: 1, 3, 5 or 7",
        );
    }
}
