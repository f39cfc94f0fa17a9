//! The client of the node API.

mod error;
pub mod etcd;
mod fleet;
mod locator;
mod probe;
pub mod reports;
pub mod results;
mod runner;

pub use error::{Cause, NodeError};
pub use fleet::Fleet;
pub use runner::Runner;
