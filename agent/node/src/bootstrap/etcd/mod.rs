//! Handles etcd during bootstrap: adds members, checks cluster health, and detects existing data on disk.

pub mod external_member;
pub mod health;
pub mod stacked_member;
pub mod wal;
