//! Builds the upgrade plan from the cluster's current state, without changing the cluster.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use super::source::Image;
use crate::cluster_file::Cluster;
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::{ConfigMap, Node};
use host::api::upgrade::{UpgradeState, member};
use model::role::etcd_version::etcd_before;
use model::role::types::{KubernetesVersion, RoleName, Timestamp};
use model::upgrade::{DesiredState, Done, Machine, NodeStatus, Plan, Source, Task, UpgradeSpec};
use model::window::Window;

/// The cluster before the upgrade.
pub struct Before<'a> {
    pub nodes: &'a [Node],
    pub kubeadm: Option<ClusterConfiguration>,
    /// The ConfigMap at [`super::fits::KUBELET_CONFIG`].
    pub kubelet: Option<&'a ConfigMap>,
    /// The most recent upgrade, if any.
    pub last: Option<&'a UpgradeState>,
    /// The cluster file, which is the only record of hosts without a Node object.
    pub cluster: Option<&'a Cluster>,
}

/// The operator's limits on the pace of the rollout.
pub struct RolloutOptions {
    /// The maximum number of workers that are upgraded at the same time.
    pub workers: usize,
    /// The drain timeout of each node, in minutes.
    pub drain: u64,
    pub windows: Vec<Window>,
}

/// The Kubernetes version in `kubeadm-config`, which changes when the first control plane node is upgraded.
pub fn newest(before: &Before<'_>) -> Option<KubernetesVersion> {
    before.kubeadm.as_ref()?.version()
}

/// The oldest Kubernetes version in the cluster. After an aborted upgrade, some nodes may lag behind `kubeadm-config`.
pub fn from(before: &Before<'_>) -> Option<KubernetesVersion> {
    let of_kubelet = |node: &Node| KubernetesVersion::of_program(&node.status.node_info.kubelet_version);
    before.nodes.iter().filter_map(of_kubelet).chain([newest(before)?]).min()
}

/// The etcd image tag that every etcd member must reach before Kubernetes is upgraded.
///
/// `None` if no patch upgrade is needed, or if etcd is external and its nodes are not part of the upgrade.
pub fn etcd(before: &Before<'_>, image: &Image) -> Option<String> {
    let kept = before.kubeadm.as_ref()?;
    let version = etcd_before(from(before)?, image.kubernetes)?;
    let takes_part = machines(before).values().any(|machine| machine.role == RoleName::Etcd);
    (takes_part || !kept.has_external_etcd()).then(|| format!("{version}-0"))
}

/// The hosts without a Node object, by name.
pub fn machines(before: &Before<'_>) -> BTreeMap<String, Machine> {
    let all = before.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let those = all.filter(|machine| !machine.role.runs_kubelet());
    those.map(|it| (it.name.to_string(), Machine { role: it.role, address: it.address.ip() })).collect()
}

/// Builds the spec of a new upgrade, ready to be written to the cluster.
pub fn upgrade_spec(
    before: &Before<'_>,
    image: &Image,
    url: String,
    pace: RolloutOptions,
    now: OffsetDateTime,
) -> UpgradeSpec {
    let RolloutOptions { workers, drain, windows } = pace;
    let (id, source) = (Timestamp(now).in_a_name(), Source { url, sums: image.sums.clone() });
    let from = from(before).unwrap_or(image.kubernetes);
    let plan = Plan {
        workers,
        drain,
        etcd: etcd(before, image),
        windows,
        before: image_of(before.nodes),
        machines: machines(before),
        ..Plan::new(&id, &image.version, from, image.kubernetes, source)
    };
    UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: seconds(now) }
}

/// The image version that all nodes run; `None` if they run different versions.
fn image_of(nodes: &[Node]) -> Option<String> {
    let mut images = nodes.iter().map(|node| member(node).image);
    let first = images.next()??;
    images.all(|image| image.as_ref() == Some(&first)).then_some(first)
}

/// Finds a node that must download the image when the upgrade is resumed.
///
/// Such a node never staged the image, was rolled back automatically, or discarded the image after an abort.
pub fn must_fetch<'a>(upgrade_state: &UpgradeState, members: &'a [NodeStatus]) -> Option<&'a NodeStatus> {
    let (upgrade_spec, plan) = (&upgrade_state.upgrade_spec, &upgrade_state.upgrade_spec.plan);
    members.iter().filter(|member| !plan.is_rollback && !member.has(plan)).find(|member| {
        let boots = member.assignment(plan).is_some_and(|assignment| assignment.task == Task::Boot);
        let fell_back = boots && member.failed(upgrade_spec).is_some();
        member.done(plan) < Done::Staged || fell_back || upgrade_spec.desired_state == DesiredState::Abort
    })
}

/// Seconds since the epoch.
pub fn seconds(time: OffsetDateTime) -> u64 {
    time.unix_timestamp().try_into().unwrap_or(0)
}
