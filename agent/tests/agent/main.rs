//! The agent on hosts in memory: whole bring-ups, resets and renewals, with the power cut and errors at each effect.

mod apply;
mod certs;
mod client;
mod control_plane_upgrade;
mod control_planes;
mod coordinator;
mod data_disks;
mod dns;
mod formation;
mod guestinfo;
mod identity;
mod image;
mod init;
mod join;
mod joined;
mod kubeadm;
mod node_api;
mod orders;
mod post_boot;
mod preflight;
mod reconfigure;
mod released;
mod repair;
mod reset;
mod restore_conditions;
mod retry;
mod runtime;
#[path = "../files/support.rs"]
mod scratch;
mod scrub;
mod service;
mod snapshots;
mod support;
mod trust;
mod upgrade;
