//! Runs this node's part of a cluster upgrade, under kindling-upgrade.service.
//!
//! `kindling upgrade` on a workstation stores the upgrade plan in the cluster, and the nodes carry it out:
//!
//! - Every node runs a [`node::NodeUpgrader`], which performs the tasks assigned to that node.
//! - Every control plane node also runs a [`coordinator::Coordinator`]. Only the node that holds the coordinator Lease
//!   is active: it assigns the tasks that [`model::upgrade::next()`] selects.

pub mod coordinator;
pub mod etcd_leader;
pub mod node;
pub mod state;
