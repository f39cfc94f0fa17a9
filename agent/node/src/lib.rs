//! The agent and the services that run on a node. The crate has three layers, and imports only go downwards:
//!
//! 1. [`commands`] parses options, prints, and returns exit codes.
//! 2. The features do not import each other: [`bootstrap`], [`rollout`], [`backup`], [`certs`], [`vip`] and [`reset`].
//! 3. [`system`] has what several features need.
//!
//! `tools/house --check` enforces this.

#[macro_use]
extern crate model;

pub mod backup;
pub mod bootstrap;
pub mod certs;
pub mod commands;
pub mod reset;
pub mod rollout;
pub mod system;
pub mod vip;
