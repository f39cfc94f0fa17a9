//! Copies etcd snapshots off the node, and restores the cluster from a snapshot (`kindling restore`).
//!
//! Every node with an etcd member stores snapshots locally. [`crate::system::snapshots`] takes and lists them.
//! Snapshots are written, verified and restored with the etcd tools in the node image. Those tools have the same
//! version as the etcd that the image's kubeadm deploys.

pub mod copy;
pub mod defragment;
mod encryption;
pub mod fence;
mod origin;
pub mod pod_network;
pub mod post_restore;
pub mod previous_data;
pub mod rejoin;
pub mod restore;
pub mod restored_upgrade;
mod topology;
