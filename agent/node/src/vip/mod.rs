//! The watcher: checks this node's health many times a second and adjusts its VRRP priority for the VIP.
//!
//! keepalived runs a check script at most once a second, so a dead or frozen proxy would cause a two-second outage.
//! keepalived can also watch a file with inotify and add the number in it to its priority (`track_file` in
//! keepalived.conf(5)). The watcher writes that number, the weight. [`health`] evaluates the check results and
//! [`weight`] computes the weight; neither does any I/O. keepalived reports its VRRP state through a FIFO.
//!
//! The watcher also adds API servers that join later to the proxy's backends ([`learn`]).

pub mod config;
pub mod haproxy;
pub mod health;
pub mod learn;
pub mod nginx;
pub mod probe;
pub mod watch;
pub mod weight;
