//! The workstation's client of the node API, and what the commands that use it share.

mod client;
mod error;
mod flags;
pub mod health;
mod locator;
mod operation;
mod probe;
pub mod results;

pub use client::Fleet;
pub use error::{Cause, NodeError};
pub use flags::{CredentialFlag, FleetAccess, Selector};
pub use operation::Runner;
