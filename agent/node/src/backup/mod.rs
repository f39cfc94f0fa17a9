//! Copies etcd snapshots off the node, and restores the cluster from a snapshot (`kindling restore`).
//!
//! [`crate::system::snapshots`] takes and lists the snapshots, which every etcd member stores locally. The image's own
//! etcd tools write, verify and restore them. Those tools match the etcd version that the image's kubeadm requires.

pub mod copy;
pub mod post_restore;
pub mod restore;
pub mod restored_upgrade;
