//! Implements `kindling certs renew`, which renews the node certificates that are not rotated by Kubernetes itself.
//!
//! The systemd timer kindling-certs.timer runs the command periodically. The code that lists and issues certificates is
//! in [`crate::system::certificates`].

pub mod renew;
pub mod restart;
