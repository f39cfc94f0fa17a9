//! Checks what runs on the nodes: versions of Kubernetes that go together, and images that are what they claim to be.

use std::collections::BTreeMap;

use super::Evaluator;
use super::control_plane::is_component;
use crate::health::Reason;
use crate::health::status::NodeRow;
use model::role::components::Component;

fn minor(version: &str) -> Option<i64> {
    version.trim_start_matches('v').split('.').nth(1)?.parse().ok()
}

impl Evaluator<'_> {
    /// Checks versions against <https://kubernetes.io/releases/version-skew-policy/>.
    pub(super) fn versions(&mut self) {
        let server = &self.api.version;
        let Some(api) = minor(server) else { return };
        const OLDER: i64 = 3;
        for node in &self.api.nodes {
            let kubelet = &node.status.node_info.kubelet_version;
            let Some(own) = minor(kubelet) else { continue };
            if own > api || own < api - OLDER {
                let why = if own > api { "newer than" } else { "too old for" };
                self.find_on(
                    Reason::KubeletVersionSkew,
                    node.name(),
                    format!("version skew: kubelet {kubelet} is {why} the API server {server}"),
                    if own > api {
                        "upgrade the control plane nodes first, with `kindling upgrade`".to_owned()
                    } else {
                        format!("replace the node: boot an image for Kubernetes 1.{} to 1.{api} with a seed from `kindling render --node {}`", api - OLDER, node.name())
                    },
                );
            }
        }
        let servers = self.api.pods.iter();
        let servers = servers.filter(|pod| is_component(pod, Component::ApiServer));
        let images = servers.filter_map(|pod| pod.spec.containers.first());
        let tags = images.filter_map(|container| Some(container.image.rsplit_once(':')?.1));
        let mut minors: Vec<i64> = tags.filter_map(minor).collect();
        minors.sort_unstable();
        if let (Some(low), Some(high)) = (minors.first(), minors.last())
            && high - low > 1
        {
            self.find(
                Reason::ApiServerVersionSkew,
                "API servers",
                format!("version skew: 1.{low} and 1.{high} are both running, but API servers may differ by at most one minor version"),
                "finish the upgrade of the control plane nodes with `kindling rollout resume`, or replace those that run the older version",
            );
        }
        let noted = self.kubeadm.as_ref().and_then(|config| minor(config.kubernetes_version.as_ref()?));
        if let Some(noted) = noted.filter(|noted| *noted != api) {
            self.find(Reason::KubeadmConfigVersionMismatch, "kubeadm-config", format!("specifies Kubernetes 1.{noted}, but the API server runs {server}"), "finish the interrupted upgrade with `kindling rollout resume` or, if no upgrade is in progress, correct `kubernetesVersion` with `kubectl -n kube-system edit configmap kubeadm-config`; until then, a joining control plane node would use the version in kubeadm-config");
        }
        if self.api.kubeadm.is_none() {
            self.find(Reason::KubeadmConfigMissing, "kubeadm-config", "the ConfigMap is missing: no node can join", "a control plane node recreates it within two minutes. If it stays missing, run `kindling node logs --role control-plane --unit kindling-upgrade`");
        }
    }

    /// Checks that nodes with one version of the image have one root. Different versions are no fault: a cluster
    /// is updated one node after the other.
    pub(super) fn images(&mut self, nodes: &[NodeRow]) {
        let mut versions: BTreeMap<&str, Vec<&NodeRow>> = BTreeMap::new();
        for node in nodes {
            if let Some(version) = &node.image {
                versions.entry(version).or_default().push(node);
            }
        }
        for (version, nodes) in &versions {
            let mut roots: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for node in nodes {
                roots.entry(node.root_hash.as_deref().unwrap_or("no hash")).or_default().push(&node.name);
            }
            if roots.len() > 1 {
                let roots = roots.iter().map(|(root, names)| format!("{} {root}", names.join(", ")));
                self.find(
                    Reason::ImageHashMismatch,
                    &format!("image {version}"),
                    format!("root hashes differ between nodes: {}", roots.collect::<Vec<_>>().join("; ")),
                    "compare the hashes with kindling.roothash in the directory of the baked disk image, and reprovision any node that differs from that disk image",
                );
            }
        }
        if versions.len() > 1 {
            let list = versions.iter().map(|(version, nodes)| {
                let names: Vec<&str> = nodes.iter().map(|n| n.name.as_str()).collect();
                format!("{version} on {}", names.join(", "))
            });
            self.notes.push(format!(
                "{} image versions in use: {}",
                versions.len(),
                list.collect::<Vec<_>>().join("; ")
            ));
        }
    }
}
