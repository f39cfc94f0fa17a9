//! The certificates on a node: listing, issuing and crash-safe renewal of their files.

pub mod issue;
pub mod list;
pub mod renewal;
