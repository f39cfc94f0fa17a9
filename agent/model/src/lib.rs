//! What both sides of Kindling share, as pure data: this crate reads no files and no clock.
//!
//! - [`text`]: TOML with the place of every mistake, suggestions, columns, standard output.
//! - [`role`]: a role file and the validated node spec that is made from it.
//! - [`render`]: from a node spec to the text of a file, one file a format.
//! - [`status`]: what the agent records and prints; [`pki`]: certificates and keys; [`upgrade`]: who changes next.
//! - [`config`]: the differences between the cluster file and a running node.
//! - [`health`]: the facts that a node reports about itself, and its faults.
//! - [`user_data`]: the parts of cloud-init's user-data.
//! - [`paths`], [`ports`]: where everything lies and listens on a node.

#[macro_use]
pub mod text;

pub mod config;
pub mod cri_socket;
pub mod digest;
pub mod error;
pub mod file_spec;
pub mod formation;
pub mod health;
pub mod identity;
pub mod image;
pub mod ledger;
pub mod node_api;
pub mod order;
pub mod paths;
pub mod pki;
pub mod ports;
pub mod render;
pub mod role;
pub mod serving_request;
pub mod snapshot_keys;
pub mod status;
pub mod update;
pub mod upgrade;
pub mod user_data;
pub mod window;
