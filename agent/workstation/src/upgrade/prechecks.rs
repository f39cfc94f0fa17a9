//! Runs the pre-checks of an upgrade. If any pre-check fails, the upgrade does not start and the cluster is not
//! changed.

use super::compatibility;
use super::plan::{ClusterState, from, machines, newest};
use super::source::Image;
use crate::client::rollout::refusal::{Reason, Refusal, in_progress, two_control_plane_nodes};
use model::role::types::NEWEST_MINOR_WITH_DOCKER;
use model::text::output::short_list;
use model::upgrade::{Command, Transition};

/// Runs all pre-checks and returns the failures.
pub fn refusals(before: &ClusterState<'_>, image: &Image) -> Vec<Refusal> {
    let mut found = Vec::new();
    if let Some(last) =
        before.last.filter(|last| last.state().transition(Command::Start) == Transition::Refuse)
    {
        found.push(in_progress(&last.upgrade_spec.plan));
    }
    let planes = before.nodes.iter().filter(|node| node.is_control_plane()).count();
    if planes == 2 && !before.kubeadm.as_ref().is_some_and(|kubeadm| kubeadm.has_external_etcd()) {
        found.push(two_control_plane_nodes());
    }
    found.extend(published_credentials(before, image));
    found.extend(unsupported_runtime(before, image));
    for node in before.included_nodes().filter(|node| !node.is_ready()) {
        found.push(Refusal::new(
            Reason::NodeNotReady,
            format!("{} is not Ready", node.name()),
            "run `kindling status` to find out why the node is not Ready. If the node is a worker, you can exclude it from the upgrade with --skip NODE. If the node is permanently gone, delete it with `kubectl delete node`",
        ));
    }
    match from(before).zip(newest(before)) {
        None => found.push(Refusal::new(Reason::UnknownVersion,
            "the kubeadm-config ConfigMap does not specify a Kubernetes version",
            "if the ConfigMap is missing, a control plane node recreates it within two minutes. Otherwise, set `kubernetesVersion` with `kubectl -n kube-system edit configmap kubeadm-config`",
        )),
        Some((_, newest)) if image.kubernetes < newest => found.push(Refusal::new(Reason::Downgrade,
            format!(
                "the cluster runs {newest}, but the image contains {}: Kubernetes does not support downgrades",
                image.kubernetes
            ),
            "to upgrade, bake an image with the cluster's Kubernetes version, a later patch version, or the next minor version. To return the cluster to an earlier state instead, restore an etcd snapshot with `kindling restore`",
        )),
        Some((from, _)) if image.kubernetes.minor > from.minor + 1 => found.push(Refusal::new(Reason::SkipsMinorVersion,
            format!("upgrading from {from} to {} would skip a minor version", image.kubernetes),
            "upgrade one minor version at a time",
        )),
        Some((from, _)) => {
            if let Some(config) = &before.kubeadm {
                found.extend(compatibility::flags(config, from, image.kubernetes));
            }
            if let Some(config) = before.kubelet {
                found.extend(compatibility::kubelet_gates(config, from, image.kubernetes));
            }
        }
    }
    found
}

fn unsupported_runtime(before: &ClusterState<'_>, image: &Image) -> Option<Refusal> {
    let with_docker = before
        .included_nodes()
        .filter(|node| node.status.node_info.container_runtime_version.starts_with("docker://"));
    let names = Vec::from_iter(with_docker.map(|node| node.name().to_owned()));
    (image.kubernetes.minor > NEWEST_MINOR_WITH_DOCKER && !names.is_empty()).then(|| Refusal::new(
        Reason::UnsupportedRuntime,
        format!("cri-dockerd does not support the kubelet of {}, and these nodes use Docker: {}", image.kubernetes, short_list(&names)),
        "set runtime = \"containerd\" in the cluster file. Then replace one node at a time: run `kindling node remove NODE` and `kindling render --node NODE`, and boot the node with a new disk of the current version",
    ))
}

/// Refuses an image URL with a user name or password if the plan is copied to `kube-public`, where anyone can read it.
fn published_credentials(before: &ClusterState<'_>, image: &Image) -> Option<Refusal> {
    (image.location.has_credentials() && !machines(before).is_empty())
        .then(|| Refusal::new(Reason::CredentialsInUrl, PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY))
}

pub const PUBLISHED_CREDENTIALS: &str = "the image URL contains credentials, which anonymous clients could read in the plan's copy in kube-public";
pub const PUBLISHED_CREDENTIALS_REMEDY: &str =
    "download the `update` directory, and pass its path instead of the URL";
