//! Takes, lists and downloads etcd snapshots.

pub mod live;
pub mod stored;
