//! Closes HAProxy's connections to a failed API server, but only if another server is healthier.
//!
//! Clients of a hung server must reconnect to reach the others. If all servers stall together, for example on a shared
//! datastore, closing their connections would only make every client list its objects again afterwards. HAProxy's own
//! `on-marked-down shutdown-sessions` cannot tell these cases apart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::learn::fetch_control_planes;
use crate::system::haproxy::{self, Backend};

/// Shorter than HAProxy's `fastinter`, so that no failed check is missed.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A server counts as healthier only after this time without a failure. Servers recover from a common stall one by one.
const STABLE_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
struct History {
    last_failure: BTreeMap<String, Instant>,
    /// The servers whose connections have been closed since they went down.
    closed: BTreeSet<String>,
}

impl History {
    /// Records the backend's state. Returns the down servers that may have connections, and the stable servers.
    fn observe(&mut self, backend: &Backend, now: Instant) -> (Vec<String>, Vec<(String, Ipv4Addr)>) {
        let (mut down, mut stable) = (Vec::new(), Vec::new());
        for (name, server) in backend {
            if server.is_up {
                self.closed.remove(name);
            } else if !self.closed.contains(name) {
                down.push(name.clone());
            }
            if !server.passes_checks() {
                self.last_failure.insert(name.clone(), now);
            } else if self.last_failure.get(name).is_none_or(|at| now - *at >= STABLE_AFTER) {
                stable.extend(server.address.map(|address| (name.clone(), address)));
            }
        }
        (down, stable)
    }

    fn poll(&mut self, ca: &str) -> io::Result<()> {
        let (down, stable) = self.observe(&haproxy::backend()?, Instant::now());
        let Some((healthier, address)) = stable.into_iter().next().filter(|_| !down.is_empty()) else {
            return Ok(());
        };
        // HAProxy's last check may predate a stall, and /readyz caches etcd's state. This request reads from etcd.
        if fetch_control_planes(&mut BTreeMap::new(), ca, address).is_err() {
            self.last_failure.insert(healthier, Instant::now());
            return Ok(());
        }
        let (down, stable) = self.observe(&haproxy::backend()?, Instant::now());
        for name in down.into_iter().filter(|_| stable.iter().any(|(name, _)| *name == healthier)) {
            log::info!(
                "closing the connections to the API server {name}: it is down, and {healthier} is healthy"
            );
            haproxy::close_connections(&name)?;
            self.closed.insert(name);
        }
        Ok(())
    }
}

/// Polls HAProxy in an endless loop. Errors are not logged, because [`super::learn`] reports an unreachable HAProxy.
pub fn run(ca: &str) {
    let mut history = History::default();
    loop {
        let _ = history.poll(ca);
        thread::sleep(POLL_INTERVAL);
    }
}
