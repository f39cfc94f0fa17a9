//! Finds the workers that use DHCP, by probing the node API's port in their `dhcp_range`.
//!
//! The Node objects also have these addresses, but not before a worker has joined or while Kubernetes is down.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use super::probe::Probe;
use model::role::types::AddressRange;

const MAX_PARALLEL_PROBES: usize = 256;
/// The pause between two searches of a range, while a command waits for a node that is down.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

pub struct Locator {
    probe: Probe,
    port: u16,
    shared: Arc<Addresses>,
}

/// The nodes' addresses, by the DNS name in their certificates. The node API's client uses them instead of DNS.
#[derive(Default)]
pub struct Addresses {
    fixed: BTreeMap<String, Ipv4Addr>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    found: BTreeMap<String, Ipv4Addr>,
    /// One search at a time bounds the number of open sockets.
    is_searching: bool,
    /// The end of the last search, by the first address of its range.
    finished: BTreeMap<Ipv4Addr, Instant>,
}

impl Addresses {
    pub fn get(&self, server_name: &str) -> Option<Ipv4Addr> {
        self.fixed.get(server_name).copied().or_else(|| self.lock().found.get(server_name).copied())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }
}

impl Resolve for Addresses {
    fn resolve(&self, name: Name) -> Resolving {
        let found = self.get(name.as_str()).map(|address| SocketAddr::from((address, 0)));
        Box::pin(std::future::ready(Ok(Box::new(found.into_iter()) as Addrs)))
    }
}

impl Locator {
    pub fn new(probe: Probe, port: u16, fixed: BTreeMap<String, Ipv4Addr>) -> Self {
        Self { probe, port, shared: Arc::new(Addresses { fixed, ..Addresses::default() }) }
    }

    pub fn addresses(&self) -> Arc<Addresses> {
        self.shared.clone()
    }

    /// Returns as soon as the node is found. The search continues in the background, for the other nodes.
    pub fn find(self: &Arc<Self>, server_name: &str, range: AddressRange) -> Option<Ipv4Addr> {
        let mut state = self.shared.lock();
        loop {
            let found = state.found.get(server_name).copied();
            if found.is_some()
                || state.finished.get(&range.first).is_some_and(|at| at.elapsed() < SEARCH_INTERVAL)
            {
                return found;
            }
            if !state.is_searching {
                state.is_searching = true;
                let locator = self.clone();
                std::thread::spawn(move || locator.search(range));
            }
            // Each probe has a timeout, so the search ends.
            state = self.shared.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Call this if the node does not respond, because it may have another address now.
    pub fn forget(&self, server_name: &str) {
        self.shared.lock().found.remove(server_name);
    }

    fn search(&self, range: AddressRange) {
        log::debug!("searching {range} for nodes that use DHCP");
        std::thread::scope(|scope| {
            for start in 0..range.addresses().count().min(MAX_PARALLEL_PROBES) {
                scope.spawn(move || {
                    for address in range.addresses().skip(start).step_by(MAX_PARALLEL_PROBES) {
                        if let Some(name) = self.probe.server_name((address, self.port).into()) {
                            self.shared.update(|state| _ = state.found.insert(name, address));
                        }
                    }
                });
            }
        });
        self.shared.update(|state| {
            state.is_searching = false;
            state.finished.insert(range.first, Instant::now());
        });
    }
}
