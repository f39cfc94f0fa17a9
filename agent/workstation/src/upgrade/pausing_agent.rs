//! Refuses a Kubernetes upgrade that the agent of release 0.5.0 cannot finish.
//!
//! That agent keeps its API server paused while kubeadm runs. kubeadm needs the endpoint, so the upgrade fails after a
//! long API outage if the endpoint reaches only that server.

use serde_json::Value;

use super::plan::ClusterState;
use super::source::Image;
use crate::client::node_api::Fleet;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::project::cluster_file::{Cluster, Node};
use model::node_api::call::View;
use model::role::types::{KubernetesVersion, RoleName};

const RELEASE: &str = "0.5.0";

pub fn refusal(before: &ClusterState<'_>, image: &Image, fleet: &Result<Fleet, String>) -> Option<Refusal> {
    let fleet = fleet.as_ref().ok()?;
    evaluate(before, image, &fleet.cluster, |node| fleet.get(node, View::Versions).ok())
}

/// `versions` queries that view of the node API.
pub(super) fn evaluate(
    before: &ClusterState<'_>,
    image: &Image,
    cluster: &Cluster,
    versions: impl Fn(&Node) -> Option<Value>,
) -> Option<Refusal> {
    let host = cluster.endpoint.host.to_string();
    let is_endpoint = |it: &&Node| it.name.as_str() == host || it.address.ip().to_string() == host;
    let node = cluster.with_role(RoleName::ControlPlane).find(is_endpoint)?;
    let planes = Vec::from_iter(before.nodes.iter().filter(|it| it.is_control_plane()));
    let kubelet = &planes.iter().find(|it| it.name() == node.name.as_str())?.status.node_info.kubelet_version;
    if planes.len() == 1 || KubernetesVersion::of_program(kubelet) == Some(image.kubernetes) {
        return None;
    }
    let versions = versions(node)?;
    // Builds between two releases have the earlier one's version.
    (versions["kindling"] == RELEASE && versions["upgrade_agent"].is_null()).then(|| Refusal::new(
        Reason::OutdatedAgent,
        format!("the endpoint reaches only {}, whose agent of release {RELEASE} would keep that API server down until kubeadm fails", node.name),
        format!("first upgrade to a current image with Kubernetes {kubelet}. If an upgrade has already stopped at that node, run `kindling upgrade rollback` before that"),
    ))
}
