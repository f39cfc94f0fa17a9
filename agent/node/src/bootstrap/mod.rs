//! Brings a node up from its role file: at first boot it bootstraps or joins the cluster, at later boots it verifies
//! and repairs.

pub mod addons;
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
