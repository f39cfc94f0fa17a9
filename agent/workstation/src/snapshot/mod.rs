//! Implements `kindling snapshot` on the workstation: downloads a snapshot, or requests and lists those on the nodes.

mod fetch;
mod nodes;

pub use fetch::Command;
pub use nodes::{list, now};
