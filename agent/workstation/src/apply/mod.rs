//! Changes a running cluster to match its cluster file.
//!
//! Each node compares itself with its part of the file. The configurations are then staged through the node API, so
//! that no secret passes through etcd, and the rollout coordinator activates them one node at a time.

pub mod baseline;
pub mod checks;
pub mod generation;
pub mod manifests;
pub mod plan;
pub mod pod_security;
mod reversal;
