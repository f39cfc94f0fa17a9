//! Implements `kindling snapshot` on a workstation.

mod annotations;
mod fetch;
mod verify;

pub use annotations::{list, now};
pub use fetch::Command;
pub use verify::Verify;
