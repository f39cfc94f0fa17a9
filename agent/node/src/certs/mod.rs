//! Implements `kindling certs renew`, which renews the node certificates that are not rotated by Kubernetes itself.
//!
//! The systemd timer kindling-certs.timer runs the command periodically. The code that lists and issues certificates is
//! in [`crate::system::certificates`].

pub mod renew;
pub mod restart;

/// By default, a certificate is renewed if less than this percentage of its validity period remains.
pub const DEFAULT_REMAINING_PERCENT: u8 = 33;
