//! Decides what a restore does to each node.

use crate::client::node_api::reports::Health;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Cause, NodeError};
use crate::project::cluster_file::Node;
use model::error::{CliError, Exit};
use model::node_api::operation::{Operation, SnapshotSource};
use model::node_api::views::NodeStatus;
use model::role::types::RoleName;
use model::text::output::short_list;

const VOLUMES: &str = "warning: a snapshot does not contain the data in volumes. A volume that was deleted after the snapshot returns as Bound, but without its data";

pub struct Plan<'n> {
    /// The member that starts the new etcd cluster from the snapshot.
    pub first: &'n Node,
    /// The other reachable members. They are fenced before the restore, and rejoin after it.
    pub members: Vec<&'n Node>,
    /// The reachable nodes with a running kubelet, which must drop their state from before the restore.
    pub followers: Vec<&'n Node>,
    pub lost_members: Vec<&'n Node>,
    pub other_unreachable: Vec<&'n Node>,
    /// Whether an earlier attempt has already disrupted the cluster.
    pub is_repeated: bool,
}

pub fn names(nodes: &[&Node]) -> Vec<String> {
    nodes.iter().map(|node| node.name.to_string()).collect()
}

impl<'n> Plan<'n> {
    /// `required` is the node that must restore the snapshot, if there is no choice.
    pub fn new(
        health: &[Health<'n>],
        etcd_role: RoleName,
        required: Option<&Node>,
    ) -> Result<Self, CliError> {
        if let Some(error) =
            health.iter().filter_map(|(_, it)| it.as_ref().err()).find(|it| it.reason == Cause::NoRoute)
        {
            return Err(error.clone().into());
        }
        for (node, result) in health.iter().filter(|(node, _)| node.role == etcd_role) {
            match result {
                // A member that responds with an error is running, and cannot be fenced.
                Err(error) if !error.is_unreachable() => return Err(error.clone().into()),
                Ok(NodeStatus { has_etcd_data: true, joined: false, .. }) => {
                    let remedy = "wait for it with `kindling status --watch`, or power the node off";
                    return Err(NodeError::failed(
                        node,
                        "the node is still bootstrapping its etcd member",
                        remedy,
                    )
                    .into());
                }
                _ => {}
            }
        }
        let members = || successes(health).filter(|(node, _)| node.role == etcd_role);
        let candidates = members()
            .filter(|(node, status)| status.joined && required.is_none_or(|it| it.name == node.name));
        let (first, _) = candidates.min_by_key(|(_, status)| status.fenced).ok_or_else(|| {
            CliError::new(
                Exit::Failed,
                format!("cannot restore: {}", required.map_or("no etcd member is reachable".into(), |it| format!("{} is not a reachable etcd member", it.name))),
                "run `kindling node status`. If all members have lost their disks, run `kindling secrets renew` and `kindling render`, boot the members with new disks, and wait until they have bootstrapped an empty cluster",
            )
        })?;
        let failed = health.iter().filter(|(_, result)| result.is_err()).map(|(node, _)| *node);
        let (lost_members, other_unreachable) = failed.partition(|node| node.role == etcd_role);
        Ok(Self {
            first,
            members: members().map(|(node, _)| node).filter(|node| node.name != first.name).collect(),
            followers: successes(health)
                .filter(|(node, status)| node.role.runs_kubelet() && status.joined)
                .map(|(node, _)| node)
                .collect(),
            lost_members,
            other_unreachable,
            is_repeated: successes(health).any(|(_, status)| status.fenced),
        })
    }

    /// Returns the nodes that the restore changes. A node may appear twice.
    pub fn nodes(&self) -> Vec<&'n Node> {
        [&[self.first][..], &self.members, &self.followers].concat()
    }

    pub fn operation(&self, snapshot: SnapshotSource) -> Operation {
        let is_follower = |node: &&&Node| {
            node.role == RoleName::Etcd || self.followers.iter().any(|it| it.name == node.name)
        };
        Operation::Restore {
            snapshot,
            fenced: self.members.iter().filter(is_follower).map(|node| node.address.ip()).collect(),
        }
    }

    pub fn describe(&self) -> Vec<String> {
        let line = |text: &str, nodes: &[&Node]| {
            (!nodes.is_empty()).then(|| format!("{text} {}", short_list(&names(nodes))))
        };
        let steps = [
            line("stop and fence etcd on", &self.members),
            line("restore the snapshot on", &[self.first]),
            line("keep the old etcd data as a snapshot, and rejoin", &self.members),
            line("restart the kubelet, and reboot if the pod CIDR has changed, on", &self.followers),
        ];
        let steps =
            steps.into_iter().flatten().enumerate().map(|(index, step)| format!("{}. {step}", index + 1));
        steps
            .chain([VOLUMES.to_owned()])
            .chain(line(
                "warning: these etcd members are unreachable, and must be powered off:",
                &self.lost_members,
            ))
            .chain(line(
                "note: these nodes are unreachable, and detect the restore when they return:",
                &self.other_unreachable,
            ))
            .collect()
    }
}
