//! Takes and lists the etcd snapshots on a node. The backup, upgrade and reset code all use this module.

pub mod contents;
pub mod list;
pub mod member;
mod metadata;
pub mod replaced;
pub mod retention;
pub mod take;
pub mod tools;
