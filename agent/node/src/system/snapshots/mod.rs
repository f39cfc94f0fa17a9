//! The etcd snapshots on a node. Backups, upgrades and resets all take them.

pub mod list;
pub mod member;
pub mod take;
pub mod tools;
