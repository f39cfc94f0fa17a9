//! This machine's part in an upgrade of its cluster, run by kindling-upgrade.service: `kindling upgrade` on a workstation writes
//! the plan, and the nodes do it.
//!
//! [`follow`] does what it is this node's turn for. On a control plane [`conduct`] runs beside it: one of them gives the
//! turns, by what [`model::upgrade::next`] decides.

pub mod coordinator;
pub mod etcd_leader;
pub mod node;
pub mod state;
