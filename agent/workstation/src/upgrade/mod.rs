//! Implements `kindling upgrade`, which writes an upgrade plan to the cluster and watches its progress.
//!
//! The nodes carry out the plan themselves, so the upgrade continues even if the command exits. Configuration changes
//! and rolling reboots are plans for the same coordinator; see [`launch`].

pub(crate) mod agents;
mod command;
mod control;
mod cri_socket;
mod delivery;
mod describe;
mod edits;
mod fits;
mod kube_proxy;
pub(crate) mod launch;
mod missing_tools;
mod node_policy;
mod overrides;
mod pace;
mod plan;
mod prechecks;
mod reboot;
pub(crate) mod refusal;
mod rollback;
mod serve;
mod session;
mod source;
mod stall;
mod status;
pub(crate) mod store;
#[cfg(test)]
mod tests;
mod unhealthy;
mod upload;
mod warnings;
mod watch;

pub use command::Options;
pub use control::ControlOptions;
pub use reboot::RebootOptions;
pub use status::Status;
