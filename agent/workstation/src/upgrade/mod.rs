//! `kindling upgrade`: an operator's side of an upgrade. It writes a plan into the cluster and watches; the nodes do it, and go on when
//! this ends.

mod command;
mod cri_socket;
mod fits;
mod plan;
mod serve;
mod source;
mod warnings;
mod watch;

pub use command::Options;
pub use watch::status;
