//! Kubernetes and etcd as a client sees them.

pub mod admin_client;
pub mod bootstrap_token;
pub mod cluster_configuration;
pub mod connection;
pub mod control_planes;
pub mod dns;
pub mod drain;
pub mod endpoint;
pub mod etcd;
pub mod events;
pub mod flannel;
pub mod formation;
pub mod kept;
pub mod kubeadm_addons;
pub mod kubeconfig;
pub mod lease;
pub mod objects;
pub mod operators;
pub mod paths;
mod public;
pub mod read;
pub mod restored;
pub mod revocations;
pub mod setup_record;
pub mod tokens;
pub mod upgrade;
pub mod write;
