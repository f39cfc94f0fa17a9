//! What an operator runs: a *cluster file* and *secrets* become a *seed* for every node; `up` runs them on this
//! machine, `survey` checks a cluster that is up, `formation` draws how it came up.

#[macro_use]
extern crate model;

pub mod access;
mod admin_key;
pub mod apply;
pub mod cli;
pub mod cluster_file;
pub mod connector;
pub mod directory;
pub mod doctor;
pub mod endpoint;
pub mod files;
pub mod flags;
pub mod formation;
pub mod help;
pub mod image;
pub mod ledger;
pub mod nodes;
pub mod operators;
mod prompt;
pub mod remote;
pub mod restore;
pub mod secrets;
pub mod seeds;
pub mod snapshot;
pub mod support;
pub mod survey;
pub mod token;
pub mod up;
pub mod upgrade;
