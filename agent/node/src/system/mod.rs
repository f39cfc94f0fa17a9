//! Shared helpers that read and change this node and its cluster.
//!
//! This is the crate's lowest layer: feature modules (such as bootstrap, backup and rollout) import it, and it
//! imports none of them.

pub mod addon_settings;
pub mod addons;
pub mod api;
pub mod certificates;
pub mod clock;
pub mod cluster_dns;
pub mod config;
pub mod console;
pub mod containers;
pub mod control_planes;
pub mod data_disks;
pub mod dhcp;
pub mod disk_space;
pub mod encryption;
pub mod events;
pub mod facts;
pub mod files;
pub mod fsck;
pub mod haproxy;
pub mod health;
pub mod identity;
pub mod image;
pub mod images;
pub mod interrupt;
pub mod kernel;
pub mod kubeadm;
pub mod kubeadm_files;
pub mod kubeadm_upgrade;
pub mod kubeconfig;
pub mod ledger;
pub mod leftovers;
pub mod lock;
pub mod maintenance;
pub mod manifest;
pub mod manifests;
pub mod output_lines;
pub mod query;
pub mod quorum;
pub mod reconcile;
pub mod redact;
pub mod replacements;
pub mod runtime;
pub mod seed_copies;
pub mod slots;
pub mod snapshots;
pub mod split_brain;
pub mod static_pods;
pub mod status_record;
pub mod systemd;
pub mod update_files;
pub mod update_source;
pub mod vip_state;
pub mod writeback;
