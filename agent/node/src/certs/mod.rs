//! Renews the node certificates that neither kubeadm nor the kubelet renews automatically (`kindling certs renew`).
//!
//! kindling-certs.timer runs the renewal. [`crate::system::certificates`] lists and issues the certificates.

pub mod renew;
pub mod restart;
