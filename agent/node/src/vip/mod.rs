//! Implements the watcher, a process that checks this node's health many times a second and adjusts its VRRP priority.
//!
//! keepalived's own check scripts are too slow: they run at most once a second, so a dead or frozen proxy would cause a
//! two-second outage of the VIP. The watcher replaces them:
//!
//! 1. [`health`] evaluates the check results. It does no I/O.
//! 2. [`weight`] computes the weight, a number that keepalived adds to its priority. It does no I/O either.
//! 3. The watcher writes the weight to a file that keepalived monitors with inotify (`track_file` in
//!    keepalived.conf(5)).
//!
//! keepalived reports its VRRP state to the watcher through a FIFO.
//!
//! The watcher also adds newly joined API servers to the proxy's backends ([`learn`]).

pub mod config;
pub mod haproxy;
pub mod health;
pub mod learn;
pub mod nginx;
pub mod probe;
pub mod watch;
pub mod weight;
