//! The commands that an operator runs on a workstation.
//!
//! | layer | modules | job |
//! |---|---|---|
//! | commands | [`commands`] | flags, prompts and results, with one module for each command |
//! | features | [`apply`], [`upgrade`] and their siblings | the work of the commands; none imports another |
//! | verdict | [`health`] | the one definition of a healthy cluster, in which every operation ends |
//! | client | [`client`] | the connections to a cluster: Kubernetes, the node API and rollouts |
//! | project | [`project`] | the files in the cluster directory |
//! | console | [`console`] | progress and warnings |
//!
//! A module imports only from lower layers, which `tools/house --check` enforces.

#[macro_use]
extern crate model;

pub mod adopt;
pub mod apply;
pub mod client;
pub mod commands;
pub mod console;
pub mod health;
pub mod hypervisor;
pub mod image;
pub mod lifecycle;
pub mod local;
pub mod operators;
pub mod project;
pub mod reference;
pub mod report;
pub mod restore;
pub mod rotation;
pub mod snapshot;
pub mod support;
pub mod upgrade;
