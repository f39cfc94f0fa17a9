//! Documents the keys of the cluster file from its schema, so that the documentation cannot differ from the parser.

pub mod explain;
mod keys;
pub mod markdown;

pub use keys::{Key, Kind, Meaning, keys};
