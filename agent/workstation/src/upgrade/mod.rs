//! Implements `kindling upgrade`, which writes an upgrade plan to the cluster and watches its progress.
//!
//! The nodes carry out the plan themselves, so the upgrade continues even if the command exits.

mod command;
mod cri_socket;
mod describe;
mod edits;
mod fits;
mod node_policy;
mod overrides;
mod plan;
mod prechecks;
mod refusal;
mod rollback;
mod serve;
mod session;
mod source;
mod stall;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod unhealthy;
mod warnings;
mod watch;

pub use command::Options;
pub use status::Status;
