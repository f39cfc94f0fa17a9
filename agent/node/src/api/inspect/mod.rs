//! Reads the state of this node for the node API.

pub mod config;
pub mod containers;
pub mod etcd;
pub mod health;
pub mod ledger;
pub mod network;
pub mod pod_tokens;
pub mod services;
pub mod snapshots;
pub mod system;
pub mod usage;
mod warnings;

use crate::system::query::{query, unparsable};
