//! Runs this node's part of a cluster upgrade, under kindling-upgrade.service.
//!
//! `kindling upgrade` on a workstation stores the upgrade plan in the cluster, and the nodes carry it out:
//!
//! - Every node runs a [`node::NodeUpgrader`], which performs the tasks assigned to that node.
//! - Every control plane node also runs a [`coordinator::Coordinator`]. The coordinators elect a leader with a Lease.
//!   Only the leader assigns tasks to nodes, and it calls [`model::upgrade::next()`] to choose each task.

pub mod acknowledgement;
pub mod coordinator;
pub mod etcd_leader;
pub mod node;
pub mod state;
