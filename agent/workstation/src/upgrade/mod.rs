//! `kindling upgrade`: an operator's side of an upgrade. It writes a plan into the cluster and watches; the nodes do it, and go on when
//! this ends.

mod command;
mod cri_socket;
mod describe;
mod fits;
mod plan;
mod prechecks;
mod rollback;
mod serve;
mod session;
mod source;
mod store;
#[cfg(test)]
mod tests;
mod warnings;
mod watch;

pub use command::Options;
pub use watch::status;
