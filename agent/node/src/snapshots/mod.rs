//! `kindling snapshot` and `kindling restore`: snapshots of etcd's data, which each of its members keeps, and the cluster's way back from
//! one.
//!
//! etcd's own programs write, check and restore them: those of the image, which fit the etcd that its kubeadm asks for.

mod afterwards;
mod command;
mod copy;
mod list;
mod member;
mod restore;
mod take;
mod tools;

pub use afterwards::Unseen;
pub use command::{Now, RestoreOptions, after_a_restore, restore, show};
pub use copy::copy;
pub use list::{Record, Snapshot, all};
pub use restore::{Restore, finish};
pub use take::Taking;
