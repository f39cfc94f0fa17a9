//! etcd during bootstrap: how a member joins, whether the cluster is healthy, and whether a disk has data.

pub mod external_member;
pub mod health;
pub mod stacked_member;
pub mod wal;
