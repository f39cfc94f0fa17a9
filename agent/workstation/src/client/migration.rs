//! Determines which nodes of an adopted cluster do not run Kindling yet, and what the operator should do next.

use std::fmt;

use serde::Serialize;

use super::node_api::reports::Health;
use crate::project::cluster_file::Cluster;
use host::api::objects;
use model::image::VERSION_LABEL;
use model::role::types::RoleName;
use model::text::hidden::shown;
use model::text::output::short_list;

/// Workers come first, because they are the safest trial. New load balancers detect a stopped API server quickly, so they
/// precede the control plane nodes.
const ORDER: [RoleName; 3] = [RoleName::Worker, RoleName::LoadBalancer, RoleName::ControlPlane];

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Migration {
    /// In the suggested order.
    pub left: Vec<Left>,
    pub next: String,
    /// Whether only the last `kindling apply` remains.
    #[serde(skip)]
    pub can_finish: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Left {
    pub name: String,
    pub role: RoleName,
    pub state: Stage,
}

/// Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The replacement has booted.
    Joining,
    /// The old Node is cordoned, not Ready or deleted.
    Removed,
    /// An old Node is missing from the cluster file.
    Unlisted,
    /// The old machine is in service. A load balancer has this state until its replacement responds.
    Old,
}

/// Whether the Node has been registered from a Kindling image.
pub fn is_migrated(node: &objects::Node) -> bool {
    node.metadata.labels.contains_key(VERSION_LABEL)
}

pub const ROLE_REMEDY: &str = "correct its `role` in the cluster file. If the control plane nodes share the VIP, also set by = \"stacked\" in [endpoint]";

/// Returns the Node's role, if it contradicts the `listed` one. A control plane node may have lost its role's label.
pub fn other_role(listed: RoleName, node: &objects::Node) -> Option<RoleName> {
    match node.is_control_plane() {
        true => (listed != RoleName::ControlPlane).then_some(RoleName::ControlPlane),
        false => (!listed.runs_kubelet()).then_some(RoleName::Worker),
    }
}

/// The step that follows the removal of an old node.
pub fn replacement_step(name: &str) -> String {
    format!(
        "power off the old machine of {name}. Then run `kindling render --node {name}`, and boot the node image with that seed"
    )
}

impl Migration {
    /// Considers the nodes in `reports`, and the Nodes that the cluster file lacks.
    pub fn of(cluster: &Cluster, live: &[objects::Node], reports: &[Health<'_>]) -> Self {
        let listed = reports.iter().filter_map(|(node, report)| {
            let state = match (live.iter().find(|it| it.name() == node.name.as_str()), report) {
                (Some(it), _) if is_migrated(it) => return None,
                (_, Ok(_)) if !node.role.runs_kubelet() => return None,
                (_, Ok(_)) => Stage::Joining,
                (Some(it), _) if it.is_ready() && !it.spec.unschedulable => Stage::Old,
                _ if node.role.runs_kubelet() => Stage::Removed,
                _ => Stage::Old,
            };
            Some(Left { name: node.name.to_string(), role: node.role, state })
        });
        let unlisted =
            live.iter().filter(|it| !is_migrated(it) && cluster.node(it.name()).is_none()).map(|it| Left {
                name: it.name().into(),
                role: if it.is_control_plane() { RoleName::ControlPlane } else { RoleName::Worker },
                state: Stage::Unlisted,
            });
        let mut left = Vec::from_iter(listed.chain(unlisted));
        left.sort_by_key(|it| (it.state, ORDER.iter().position(|role| *role == it.role)));
        let has_vip = reports.iter().any(|(_, report)| report.as_ref().is_ok_and(|it| it.owns_vip));
        let foreign_vip = cluster.endpoint.vip.filter(|_| !has_vip);
        let next = match (left.first(), foreign_vip) {
            (Some(Left { name, state, .. }), _) => match state {
                Stage::Joining => {
                    format!("wait for {name} to join; `kindling node status {name}` shows its progress")
                }
                Stage::Removed => replacement_step(name),
                Stage::Unlisted => format!("add {name} to the cluster file, so that it can be replaced"),
                Stage::Old => format!("run `kindling node remove {name}`"),
            },
            (None, Some(vip)) => format!("stop keepalived on the old host that still owns VIP {vip}"),
            (None, None) => "remove `adopted = true` from the cluster file, and run `kindling apply`".into(),
        };
        Self { can_finish: left.is_empty() && foreign_vip.is_none(), left, next }
    }
}

impl fmt::Display for Migration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.left.iter().map(|it| it.name.clone()));
        match names.len() {
            0 => write!(f, "migration: all nodes run Kindling")?,
            count => write!(f, "migration: {count} node(s) left: {}", shown(&short_list(&names)))?,
        }
        write!(f, "\n  next: {}", shown(&self.next))
    }
}
