//! Configures a node from its role file.
//!
//! At first boot, the node bootstraps a new cluster or joins an existing cluster. At later boots, the agent verifies
//! the node's configuration and repairs any differences.

pub mod addons;
mod adopted;
pub mod apply;
pub mod assumed_facts;
pub mod banner;
pub mod cluster_version;
pub mod crash_log;
pub mod etcd;
pub mod guestinfo;
pub mod joined;
pub mod kubeadm_phases;
pub mod peer_server;
pub mod plan;
pub mod preflight;
pub mod previous_node;
pub mod previous_seeds;
pub mod quorum;
pub mod reconcile;
pub mod requests;
pub mod runtime;
pub mod steps;
mod token_access;
pub mod user_data;
