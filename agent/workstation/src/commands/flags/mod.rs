//! The flags that several commands share, so that each has one meaning and one default.

mod files;
pub mod hypervisor;
mod kubernetes;
mod node_api;
pub mod rollout;

pub use files::{
    AgeIdentity, ClusterFile, Context, Inputs, LocalCluster, SecretsFlags, load_inputs, load_inputs_by,
};
pub use kubernetes::{ClusterAccess, in_cluster_directory, is_cluster_file};
pub use node_api::{CredentialFlag, FleetAccess, NodeNames, Selector};
