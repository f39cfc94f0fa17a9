//! Implements `kindling certs renew`, which renews the node certificates that are not rotated by Kubernetes itself.
//!
//! kindling-certs.timer runs the command. [`crate::system::certificates`] lists and issues the certificates.

pub mod renew;
pub mod restart;
