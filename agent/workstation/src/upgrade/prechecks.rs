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
            format!("an upgrade to {} is under way", last.upgrade_spec.plan.image),
            "`kindling upgrade status` shows it; `kindling upgrade abort` ends it".to_owned(),
        ));
    }
    let planes = before.nodes.iter().filter(|node| node.is_control_plane()).count();
    if planes == 2 {
        found.push((
            "the cluster has two control planes: etcd stops while one of them restarts".into(),
            "add a third one first".to_owned(),
        ));
    }
    for node in before.nodes.iter().filter(|node| !node.is_ready()) {
        found.push((
            format!("{} is not Ready", node.name()),
            "`kindling status --cluster` says why; or remove its Node".to_owned(),
        ));
    }
    match from(before).zip(newest(before)) {
        None => found.push((
            "the ConfigMap kubeadm-config names no version of Kubernetes".into(),
            "`kindling status --cluster` says how to make it again".to_owned(),
        )),
        Some((_, newest)) if image.kubernetes < newest => found.push((
            format!(
                "the cluster is of {newest}, the image of {}: Kubernetes has no way back",
                image.kubernetes
            ),
            "bake an image of this version or the next one; `kindling restore` brings an old state back"
                .to_owned(),
        )),
        Some((from, _)) if image.kubernetes.minor > from.minor + 1 => found.push((
            format!("from {from} to {} a minor version would be left out", image.kubernetes),
            "upgrade to each minor version in between".to_owned(),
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
