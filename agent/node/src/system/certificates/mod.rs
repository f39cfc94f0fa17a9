//! Lists, issues and renews a node's certificates. A renewal survives a crash or a power failure.

pub mod issue;
pub mod list;
pub mod renewal;
