//! `kindling snapshot` and `kindling restore`: snapshots of etcd's data, which each of its members keeps, and the cluster's way back from
//! one.
//!
//! etcd's own programs write, check and restore them: those of the image, which fit the etcd that its kubeadm asks for.

pub mod copy;
pub mod post_restore;
pub mod restore;
pub mod restored_upgrade;
