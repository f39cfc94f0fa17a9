//! Takes and lists the etcd snapshots on a node. Backups, upgrades and resets all take snapshots.

pub mod list;
pub mod member;
pub mod take;
pub mod tools;
