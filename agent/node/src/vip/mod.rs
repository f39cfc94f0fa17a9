//! Implements the watcher, a process that checks this node's health many times a second and adjusts its VRRP priority.
//!
//! keepalived runs its own check scripts at most once a second, so a dead or frozen proxy would cause a two-second
//! outage of the VIP. keepalived can also watch a file with inotify and add the number in that file to its priority
//! (`track_file` in keepalived.conf(5)). The watcher writes that number, which is called the weight. [`health`]
//! evaluates the check results and [`weight`] computes the weight; neither does any I/O. keepalived reports its VRRP
//! state to the watcher through a FIFO.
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
