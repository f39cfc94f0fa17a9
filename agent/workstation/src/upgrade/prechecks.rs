//! Runs the pre-checks that can refuse an upgrade before anything changes.

use super::fits;
use super::plan::{Before, from, newest};
use super::source::Image;
use model::upgrade::Phase;

/// Failed pre-checks, as pairs of cause and remedy.
pub type Refusals = Vec<(String, String)>;

/// Runs all pre-checks and returns the failures.
pub fn refusals(before: &Before<'_>, image: &Image) -> Refusals {
    let mut found = Refusals::new();
    if let Some(last) = before.last.filter(|last| last.phase == Phase::Running) {
        found.push((
            format!("an upgrade to {} is already in progress", last.upgrade_spec.plan.image),
            "check its progress with `kindling upgrade status`, or cancel it with `kindling upgrade abort`"
                .to_owned(),
        ));
    }
    let planes = before.nodes.iter().filter(|node| node.is_control_plane()).count();
    if planes == 2 {
        found.push((
            "the cluster has two control plane nodes: etcd loses quorum while either node restarts".into(),
            "add a third control plane node first".to_owned(),
        ));
    }
    for node in before.nodes.iter().filter(|node| !node.is_ready()) {
        found.push((
            format!("{} is not Ready", node.name()),
            "run `kindling status --cluster` to find the cause, or delete the Node".to_owned(),
        ));
    }
    match from(before).zip(newest(before)) {
        None => found.push((
            "the kubeadm-config ConfigMap does not specify a Kubernetes version".into(),
            "run `kindling status --cluster` for instructions to recreate the ConfigMap".to_owned(),
        )),
        Some((_, newest)) if image.kubernetes < newest => found.push((
            format!(
                "the cluster runs {newest}, but the image contains {}: Kubernetes does not support downgrades",
                image.kubernetes
            ),
            "bake an image with the cluster's Kubernetes version or the next version; to return to an earlier state, restore a snapshot with `kindling restore`"
                .to_owned(),
        )),
        Some((from, _)) if image.kubernetes.minor > from.minor + 1 => found.push((
            format!("upgrading from {from} to {} would skip a minor version", image.kubernetes),
            "upgrade one minor version at a time".to_owned(),
        )),
        Some((from, _)) => {
            if let Some(kept) = &before.kubeadm {
                found.extend(fits::flags(kept, from, image.kubernetes));
            }
            if let Some(kept) = before.kubelet {
                found.extend(fits::kubelet_gates(kept, from, image.kubernetes));
            }
        }
    }
    found
}
