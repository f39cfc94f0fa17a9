//! Runs this node's part of a cluster upgrade, under kindling-upgrade.service.
//!
//! `kindling upgrade` on a workstation stores the upgrade plan in the cluster, and the nodes carry it out.
//! [`node::NodeUpgrader`] performs the tasks assigned to this node. Each control plane node also runs a
//! [`coordinator::Coordinator`], but only the holder of the upgrade Lease is active. It assigns the tasks that
//! [`model::upgrade::next()`] selects.

pub mod coordinator;
pub mod etcd_leader;
pub mod node;
pub mod state;
