//! Stores this control plane node's copy of the cluster's [`model::ledger`], and exchanges it with the other copies.

pub mod identity;
pub mod peers;
pub mod revoked;
pub mod rollouts;
pub mod settings;
pub mod store;
