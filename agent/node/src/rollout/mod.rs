//! Runs this node's part of a cluster upgrade, under kindling-upgrade.service.
//!
//! `kindling upgrade` on a workstation writes the plan, and the nodes carry it out. [`node::NodeUpgrader`] performs
//! the tasks assigned to this node. Control plane nodes also run [`coordinator::Coordinator`]. The coordinator that
//! holds the Lease assigns the tasks that [`model::upgrade::next()`] selects.

pub mod coordinator;
pub mod etcd_leader;
pub mod node;
pub mod state;
