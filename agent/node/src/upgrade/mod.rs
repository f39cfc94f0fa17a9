//! This machine's part in an upgrade of its cluster, run by kindling-upgrade.service: `kindling upgrade` on a workstation writes
//! the plan, and the nodes do it.
//!
//! [`follow`] does what it is this node's turn for. On a control plane [`conduct`] runs beside it: one of them gives the
//! turns, by what [`model::upgrade::next`] decides.

mod back;
mod clients;
mod command;
mod conduct;
mod etcd;
mod etcd_service;
mod fallback;
mod follow;
mod gate;
mod kubeadm;
mod leader;
mod leave;
mod machine;
mod manifests;
mod plan;
mod restored;
mod stage;

pub use command::take_turns;
pub use conduct::{Conductor, End};
pub(crate) use etcd_service::keep_up;
pub use fallback::restore_slot;
pub use follow::Follower;
pub(crate) use kubeadm::unanswered;
pub use manifests::put_back;
pub(crate) use plan::answered;
pub(crate) use restored::{catch_up, give_up};
