//! What runs on a node: the agent that brings it up, and the services that it leaves there.
//!
//! The agent reads the role file into a *node spec*, takes *facts* of the host, makes a *plan* of *steps* from both
//! without any I/O, applies it, and keeps a *status*. [`watcher`] decides who holds the VIP; [`certs`] renews
//! certificates; [`snapshots`] keeps etcd's data and brings it back; [`upgrade`] brings the cluster to another image; [`reset`]
//! takes a machine out of its cluster.

#[macro_use]
extern crate model;

pub mod agent;
pub mod apply;
pub mod banner;
pub mod certs;
pub mod cli;
pub mod console;
pub mod facts;
pub mod guestinfo;
pub mod identity;
pub mod image;
pub mod joined;
pub mod left_behind;
pub mod plan;
pub mod preflight;
mod previous_seeds;
mod request;
pub mod reset;
pub mod runtime;
pub mod show;
pub mod snapshots;
mod space;
pub mod step;
pub mod upgrade;
pub mod waiting_room;
pub mod watcher;
