//! Closes HAProxy's connections to a failed API server, but only if another server is healthier.
//!
//! Clients of a hung server must reconnect to reach the others. If all servers stall together, for example on a shared
//! datastore, closing their connections would only make every client list its objects again afterwards. HAProxy's own
//! `on-marked-down shutdown-sessions` cannot tell these cases apart.
//!
//! If the etcd leader's node dies, the other servers fail their checks too until the election ends. They still accept
//! TCP connections, however, so they count as healthier than the unreachable server as soon as they have recovered.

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
    last_unreachable: BTreeMap<String, Instant>,
    /// The servers whose connections have been closed since they went down.
    closed: BTreeSet<String>,
}

/// A down server that may have connections, and a server that is healthier.
#[derive(PartialEq)]
struct Failover {
    down: String,
    healthier: String,
    address: Ipv4Addr,
}

impl History {
    /// Records the backend's state, and returns the down servers for which a healthier server exists.
    fn observe(&mut self, backend: &Backend, now: Instant) -> Vec<Failover> {
        for (name, server) in backend {
            if server.is_up {
                self.closed.remove(name);
            }
            if !server.passes_checks() {
                self.last_failure.insert(name.clone(), now);
            }
            if server.is_unreachable {
                self.last_unreachable.insert(name.clone(), now);
            }
        }
        let down = backend.iter().filter(|(name, server)| !server.is_up && !self.closed.contains(*name));
        down.filter_map(|(down, server)| {
            let failures = if server.is_unreachable { &self.last_unreachable } else { &self.last_failure };
            let (healthier, other) = backend.iter().find(|(name, other)| {
                other.passes_checks() && failures.get(*name).is_none_or(|at| now - *at >= STABLE_AFTER)
            })?;
            Some(Failover { down: down.clone(), healthier: healthier.clone(), address: other.address? })
        })
        .collect()
    }

    fn poll(&mut self, ca: &str) -> io::Result<()> {
        for failover in self.observe(&haproxy::backend()?, Instant::now()) {
            let Failover { down, healthier, address } = &failover;
            // HAProxy's last check may predate a stall, and /readyz caches etcd's state. This request reads from etcd.
            if fetch_control_planes(&mut BTreeMap::new(), ca, *address).is_err() {
                self.last_failure.insert(healthier.clone(), Instant::now());
                break;
            }
            if self.observe(&haproxy::backend()?, Instant::now()).contains(&failover) {
                log::info!(
                    "closing the connections to the API server {down}: it is down, and {healthier} is healthy"
                );
                haproxy::close_connections(down)?;
                self.closed.insert(failover.down);
            }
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
