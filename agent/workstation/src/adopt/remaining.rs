//! Reports what the cluster has, and no key of the cluster file describes.

use serde_json::{Value, json};

use super::notes::Notes;
use super::observed::Observed;
use super::site::Site;
use crate::client::kubernetes::json::{entries, text};
use model::config::keys::flatten;

/// The fields of kubeadm's ClusterConfiguration that are carried over or checked, with everything below them.
const HANDLED_FIELDS: &str = "apiVersion kind certificatesDir clusterName controlPlaneEndpoint imageRepository \
    kubernetesVersion networking apiServer.certSANs etcd.local.dataDir proxy.disabled";
/// The running static pods show the effect of these fields.
const COMPONENT_FIELDS: [&str; 2] = [".extraArgs", ".extraVolumes"];
const NIC_PREFIXES: [&str; 5] = ["bond", "eno", "enp", "ens", "eth"];

pub fn report(observed: &Observed, site: &Site, notes: &mut Notes) {
    notes.omit(
        "operating system",
        "the API does not show a node's registry settings, NTP servers, proxies, sysctls, packages, mounts, other NICs or VM size",
        "compare an old node with the keys in `kindling explain`",
    );
    if site.dns.is_empty() {
        notes.omit(
            "network.dns",
            "the new nodes have no DNS server, so CoreDNS would exit on them",
            "set `dns` in [network]",
        );
    }
    if site.vip.is_some() {
        notes.omit(
            "keepalived and HAProxy",
            "the new nodes serve only the Kubernetes API on the VIP",
            "move other VIPs and ports, such as those of an ingress, to other hosts first",
        );
    }
    if observed.has_provider_ids {
        notes.omit(
            "cloud_provider",
            "the Nodes have provider IDs",
            "if a cloud controller manager initializes the Nodes, set cloud_provider = \"external\"",
        );
    }
    report_kubeadm_fields(&observed.config, notes);
    observed.node_pods.iter().for_each(|(name, pod)| report_nic_names(name, pod, notes));
}

/// Kindling leaves these fields in the ConfigMap, from which kubeadm configures joining and upgraded nodes.
fn report_kubeadm_fields(config: &Value, notes: &mut Notes) {
    let defaults = json!({
        "caCertificateValidityPeriod": "87600h0m0s",
        "certificateValidityPeriod": "8760h0m0s",
        "encryptionAlgorithm": "RSA-2048",
    });
    for (path, value) in flatten(config.clone()) {
        let is_handled =
            HANDLED_FIELDS.split(' ').any(|it| path == it || path.starts_with(&format!("{it}.")))
                || COMPONENT_FIELDS.iter().any(|it| path.ends_with(it));
        if is_handled || defaults[&path] == value || value == "" {
            continue;
        }
        let effect = if path.ends_with(".imageTag") {
            "so upgrades would keep this version"
        } else {
            "and applies to the new nodes, but Kindling is not tested with it"
        };
        notes.omit(
            &format!("kubeadm's {path}"),
            &format!("the field stays in kubeadm-config, {effect}"),
            "unless you need it, remove it with `kubectl -n kube-system edit configmap kubeadm-config`; that changes no running node",
        );
    }
}

/// Whether `word` is the name of a NIC, such as `ens192`, or a pattern such as `ens.*`.
fn is_nic_name(word: &str) -> bool {
    let rest = NIC_PREFIXES.iter().find_map(|prefix| word.strip_prefix(prefix));
    rest.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit() || ".*+[".contains(c)))
}

fn report_nic_names(name: &str, pod: &Value, notes: &mut Notes) {
    let containers = entries(&pod["spec"]["containers"]).iter().filter(|_| name.starts_with("DaemonSet"));
    let settings = containers.flat_map(|container| {
        let variables = entries(&container["env"]).iter().map(|it| &it["value"]);
        variables.chain(entries(&container["command"])).chain(entries(&container["args"])).map(text)
    });
    let mut words = settings.flat_map(|it| it.split(['=', ',', '|', ' ', '^', '(', ')']));
    if let Some(nic) = words.find(|it| pod["spec"]["hostNetwork"] == true && is_nic_name(it)) {
        notes.omit(
            name,
            &format!("it selects the NIC {nic}, but a new node names its NICs after their MAC addresses, as in enx525400123456"),
            "before you replace a node, make it select the NIC by the node's address, or by a pattern that also matches enx.*",
        );
    }
}
