//! Implements `kindling apply --cluster`, which changes a running cluster to match its cluster file.
//!
//! Each node compares itself with its part of the file. The configurations are then staged through the node API, so
//! that no secret passes through etcd, and the rollout coordinator activates them one node at a time.

mod command;
pub mod diff;
mod direct;
mod generation;
mod node_edit;
mod plan;
pub mod show;

pub use command::Flags;
