//! The agent and the services that run on a node. The crate has five layers, and no layer imports from a layer above
//! it:
//!
//! 1. [`commands`] parses options, prints output, and returns exit codes.
//! 2. [`boot`] runs the boot sequence, and [`api`] serves the node API.
//! 3. [`reconfigure`] changes a running node, using the bootstrap plan.
//! 4. [`bootstrap`], [`rollout`], [`backup`], [`certs`], [`controller`], [`syslog`], [`vip`] and [`reset`] are the
//!    features. None imports another.
//! 5. [`system`] contains the code that several features share.
//!
//! `tools/house --check` enforces these import rules.

#[macro_use]
extern crate model;

pub mod api;
pub mod backup;
pub mod boot;
pub mod bootstrap;
pub mod certs;
pub mod commands;
pub mod controller;
pub mod reconfigure;
pub mod reset;
pub mod rollout;
pub mod syslog;
pub mod system;
pub mod vip;
