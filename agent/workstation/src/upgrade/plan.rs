//! Builds the upgrade plan from the cluster's current state, without changing the cluster.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use super::slots::Slots;
use super::source::Image;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::{RolloutOptions, seconds};
use crate::project::cluster_file::Cluster;
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::{ConfigMap, Node};
use host::api::upgrade::{UpgradeState, node_status};
use model::role::etcd_version::etcd_before;
use model::role::types::{KubernetesVersion, RoleName, Timestamp};
use model::upgrade::{
    DesiredState, Done, Machine, NodeStatus, Plan, Source, Task, Update, Upgrade, UpgradeSpec, Work,
};

/// The state of the cluster before the upgrade. The pre-checks and the upgrade plan are computed from this state.
pub struct ClusterState<'a> {
    pub nodes: &'a [Node],
    pub kubeadm: Option<ClusterConfiguration>,
    /// The ConfigMap that holds the cluster's kubelet configuration ([`super::compatibility::KUBELET_CONFIG`]), if it exists.
    pub kubelet: Option<&'a ConfigMap>,
    /// The state of the cluster's most recent upgrade, if there has been one.
    pub last: Option<&'a UpgradeState>,
    /// The parsed `cluster.toml`. Load balancers and external etcd nodes have no Node object, so they are listed only
    /// in this file.
    pub cluster: Option<&'a Cluster>,
    /// The operator's `--skip` and `--force-drain` flags.
    pub overrides: &'a Overrides,
}

impl ClusterState<'_> {
    /// Returns the Nodes that the operator has not excluded with `--skip`.
    pub fn included_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !self.overrides.skip.iter().any(|name| name == node.name()))
    }
}

/// Returns the newest Kubernetes version of the control plane.
///
/// After an aborted upgrade, a control plane node may be newer than the version in the `kubeadm-config` ConfigMap.
pub fn newest(before: &ClusterState<'_>) -> Option<KubernetesVersion> {
    let configured = configured(before)?;
    let kubelets = before.nodes.iter().filter(|node| node.is_control_plane()).filter_map(of_kubelet);
    kubelets.filter(|it| it.minor > configured.minor).chain([configured]).max()
}

fn configured(before: &ClusterState<'_>) -> Option<KubernetesVersion> {
    before.kubeadm.as_ref()?.version()
}

fn of_kubelet(node: &Node) -> Option<KubernetesVersion> {
    KubernetesVersion::of_program(&node.status.node_info.kubelet_version)
}

/// Returns the version that the upgrade starts from: the oldest Kubernetes version in the cluster.
///
/// After an aborted upgrade, some kubelets may be older than the version in the `kubeadm-config` ConfigMap.
pub fn from(before: &ClusterState<'_>) -> Option<KubernetesVersion> {
    before.nodes.iter().filter_map(of_kubelet).chain([configured(before)?]).min()
}

/// Returns the etcd version, as a container image tag, that all etcd members must run before Kubernetes is upgraded.
///
/// The new Kubernetes version may use the next minor version of etcd. etcd can be upgraded to its next minor version
/// only from a recent patch release of its current minor version.
///
/// Returns `None` in either of these cases:
/// - etcd needs no patch upgrade.
/// - etcd is external, and its nodes are not part of the upgrade.
pub fn etcd(before: &ClusterState<'_>, image: &Image) -> Option<String> {
    let kubeadm = before.kubeadm.as_ref()?;
    let version = etcd_before(from(before)?, image.kubernetes)?;
    let takes_part = machines(before).values().any(|machine| machine.role == RoleName::Etcd);
    (takes_part || !kubeadm.has_external_etcd()).then(|| format!("{version}-0"))
}

/// Returns the hosts that have no Node object (load balancers and external etcd nodes), keyed by name.
pub fn machines(before: &ClusterState<'_>) -> BTreeMap<String, Machine> {
    machines_of(before.cluster)
}

pub fn machines_of(cluster: Option<&Cluster>) -> BTreeMap<String, Machine> {
    let all = cluster.into_iter().flat_map(|cluster| &cluster.nodes);
    let hosts = all.filter(|machine| !machine.role.runs_kubelet());
    hosts.map(|it| (it.name.to_string(), Machine { role: it.role, address: it.address.ip() })).collect()
}

/// Returns the names of the nodes that a new upgrade gives the image to.
pub fn recipients(before: &ClusterState<'_>, image: &Image) -> Vec<String> {
    let outdated =
        before.included_nodes().filter(|node| node_status(node).image.as_ref() != Some(&image.version));
    outdated.map(|node| node.name().to_owned()).chain(machines(before).into_keys()).collect()
}

/// Returns the status of every node if all of them run the image, except for skipped workers.
///
/// `slots` has the responses of the hosts without a Node object.
pub fn all_upgraded(
    before: &ClusterState<'_>,
    image: &Image,
    slots: &BTreeMap<String, Slots>,
) -> Option<Vec<NodeStatus>> {
    let host = |(name, machine): (String, Machine)| NodeStatus {
        image: slots.get(&name).map(|it| it.running.clone()),
        ..NodeStatus::unreported(&name, &machine)
    };
    let members =
        Vec::from_iter(before.nodes.iter().map(node_status).chain(machines(before).into_iter().map(host)));
    let is_done = |it: &NodeStatus| {
        it.image.as_ref() == Some(&image.version) || before.overrides.skip.contains(&it.name)
    };
    members.iter().all(is_done).then_some(members)
}

/// Builds the spec of a new upgrade, ready to be written to the cluster.
pub fn upgrade_spec(
    before: &ClusterState<'_>,
    image: &Image,
    url: String,
    options: RolloutOptions,
    now: OffsetDateTime,
) -> UpgradeSpec {
    let RolloutOptions { workers, drain, health_timeout, windows } = options;
    let (id, source) = (Timestamp(now).in_a_name(), Source { url, sums: image.sums.clone() });
    let from = from(before).unwrap_or(image.kubernetes);
    let update = Update {
        image: image.version.clone(),
        source,
        publisher_signature: image.signature.clone(),
        etcd: etcd(before, image),
    };
    let upgrade = Upgrade {
        update,
        from,
        before: previous_image(before.nodes, &image.version),
        leaves_unsigned_release: false,
    };
    let mut plan = Plan {
        drain,
        windows,
        machines: machines(before),
        health_timeout: Some(health_timeout),
        ..Plan::new(&id, image.kubernetes, Work::Upgrade(upgrade))
    };
    workers.apply(&mut plan, before.nodes);
    before.overrides.apply(&mut plan);
    UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: seconds(now) }
}

/// Returns the image version to which a rollback would return, or `None` if that version is unknown or ambiguous.
///
/// Nodes that already run the `target` image are ignored, so that a rollback also works after an upgrade that only
/// completes an earlier upgrade.
fn previous_image(nodes: &[Node], target: &str) -> Option<String> {
    let mut images =
        nodes.iter().map(|node| node_status(node).image).filter(|image| image.as_deref() != Some(target));
    let first = images.next()??;
    images.all(|image| image.as_ref() == Some(&first)).then_some(first)
}

/// Returns the names of the nodes that must download the image when the upgrade is resumed.
///
/// A node that does not run the new image yet must download it in any of these cases:
/// - The node has not staged the image (written it to the inactive partition).
/// - The node failed to boot the image and was rolled back automatically.
/// - The node failed its health checks and returned to its previous image.
pub fn nodes_needing_download(upgrade_state: &UpgradeState, members: &[NodeStatus]) -> Vec<String> {
    let (upgrade_spec, plan) = (&upgrade_state.upgrade_spec, &upgrade_state.upgrade_spec.plan);
    members
        .iter()
        .filter(|member| plan.update().is_some() && plan.includes(&member.name))
        .filter(|member| !member.runs_target_image(plan) && !member.is_skipped(plan))
        .filter(|member| {
            let boots = member.assignment(plan).is_some_and(|assignment| assignment.task == Task::Boot);
            let fell_back = boots && member.failed(upgrade_spec).is_some();
            member.done(plan) < Done::Staged || fell_back || member.is_reverted(plan)
        })
        .map(|member| member.name.clone())
        .collect()
}
