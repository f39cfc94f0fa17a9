//! Plans, checks, resumes and rolls back upgrades, and delivers their images.

pub mod agents;
pub mod compatibility;
pub mod delivery;
pub mod describe;
mod edits;
pub mod kube_proxy;
pub mod plan;
pub mod prechecks;
pub mod resume;
pub mod rollback;
mod serve;
pub mod slots;
pub mod source;
pub mod stage_only;
#[cfg(test)]
mod tests;
mod upload;
pub mod warning;
pub mod warnings;
