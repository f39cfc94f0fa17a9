//! Implements the VIP watcher, a process that checks this node's health many times a second and adjusts the node's VRRP
//! priority.
//!
//! keepalived's own check scripts run at most once a second. With those scripts, the VIP would be unreachable for two
//! seconds whenever the API server proxy (HAProxy or nginx) on the VIP owner crashes or hangs. The watcher replaces the
//! scripts, and works in three steps:
//!
//! 1. [`health`] decides from the check results whether the node is healthy, and [`stall`] allows for a failure of all
//!    API servers. They do no I/O.
//! 2. [`weight`] computes the weight, a number that keepalived adds to the node's VRRP priority. It does no I/O either.
//! 3. The watcher writes the weight to a file that keepalived monitors with inotify (`track_file` in
//!    keepalived.conf(5)).
//!
//! keepalived reports its VRRP state to the watcher through a FIFO.
//!
//! The watcher also adds newly joined API servers to the proxy's backends ([`learn`]), closes the connections to a
//! failed one ([`sessions`]), and takes over the VIP of an adopted cluster ([`handover`]).

pub mod config;
pub mod handover;
pub mod health;
pub mod learn;
pub mod nginx;
pub mod probe;
pub mod sessions;
pub mod stall;
pub mod watch;
pub mod weight;
