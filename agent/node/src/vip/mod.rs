//! The watcher: decides, many times a second, how much this machine should hold the VIP.
//!
//! keepalived runs a check script once a second at most, so a dead or frozen proxy would cost two seconds.
//! keepalived also follows a number in a file by inotify (`track_file` in keepalived.conf(5)) and adds it to its
//! priority: this process writes that number. [`health`] judges the checks and [`weight`] decides the number: both are
//! pure. keepalived reports who holds the VIP through a FIFO.
//!
//! Beside that the watcher gives the proxy the API servers that joined later ([`learn`]).

pub mod config;
pub mod haproxy;
pub mod health;
pub mod learn;
pub mod nginx;
pub mod probe;
pub mod watch;
pub mod weight;
