//! The clients of a running cluster. All of them connect through [`connector`].

pub mod connector;
pub mod diff;
pub mod disruption;
pub mod keys;
pub mod kubernetes;
pub mod ledger;
pub mod migration;
pub mod node_api;
pub mod rollout;
pub mod static_pods;
pub mod trial;
