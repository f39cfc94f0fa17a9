//! Connects through a proxy, and decides whether a failure is the target's or the proxy's.
//!
//! A proxy that has lost its own connection, such as `ssh -D` after a network change, times out like a node that is
//! powered off. A target therefore counts as unreachable only while the proxy is proven to work. A proxy may
//! report success and then close the connection, so the proof is a TLS response.

use std::collections::HashSet;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::dial::{DialError, lock, speaks_tls};
use super::proxy::Proxy;
use host::route::{NoRoute, Target};

const CHECK_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_ACCEPTED_TARGETS: usize = 6;

pub struct Tunnel {
    pub proxy: Arc<Proxy>,
    /// Addresses in the cluster that usually accept connections.
    witnesses: Vec<SocketAddr>,
    /// The latest targets for which the proxy has reported success.
    accepted: Mutex<Vec<Target>>,
    /// The end and the result of the latest check. Concurrent failures share one check.
    last_check: Mutex<Option<(Instant, Result<(), NoRoute>)>>,
}

impl Tunnel {
    pub fn new(proxy: Proxy, witnesses: Vec<SocketAddr>) -> Self {
        Self { proxy: Arc::new(proxy), witnesses, accepted: Mutex::default(), last_check: Mutex::default() }
    }

    pub(super) fn dial(&self, target: &Target, timeout: Duration) -> Result<TcpStream, DialError> {
        self.proxy.dial(target, timeout).inspect(|_| self.remember(target))
    }

    fn remember(&self, target: &Target) {
        let mut accepted = lock(&self.accepted);
        accepted.retain(|it| it != target);
        accepted.insert(0, target.clone());
        accepted.truncate(MAX_ACCEPTED_TARGETS);
    }

    /// Checks the proxy after a connection to `failed` has failed. `was_rejected` means that the proxy reported this.
    pub fn check(&self, failed: &Target, was_rejected: bool) -> Result<(), NoRoute> {
        let (failed_at, accepted) = (Instant::now(), lock(&self.accepted).clone());
        if was_rejected && !accepted.is_empty() {
            // A proxy that exits also closes its connections.
            return self.proxy.open(CHECK_TIMEOUT).map(drop);
        }
        let mut last_check = lock(&self.last_check);
        if let Some((_, result)) = last_check.as_ref().filter(|(at, _)| *at >= failed_at) {
            return result.clone();
        }
        let targets = self.witnesses.iter().copied().map(Target::from).chain(accepted);
        let result = self.reach_any(targets.chain([failed.clone()]).collect());
        last_check.insert((Instant::now(), result)).1.clone()
    }

    fn reach_any(&self, targets: HashSet<Target>) -> Result<(), NoRoute> {
        let (send, results) = channel();
        for target in targets {
            let (proxy, send) = (self.proxy.clone(), send.clone());
            std::thread::spawn(move || {
                let stream = proxy.dial(&target, CHECK_TIMEOUT);
                send.send(stream.map(|it| speaks_tls(it, CHECK_TIMEOUT).then_some(target)))
            });
        }
        drop(send);
        let mut fault = None;
        for result in results {
            match result {
                Ok(Some(target)) => {
                    self.remember(&target);
                    return Ok(());
                }
                Err(DialError::Route(error)) => fault = Some(error),
                Ok(None) | Err(DialError::Rejected(_) | DialError::TimedOut) => {}
            }
        }
        Err(fault.unwrap_or_else(|| NoRoute {
            cause: format!("no node responds through the proxy {}", self.proxy),
            remedy: "check that the proxy is connected and may forward to the nodes, and that the nodes are powered on",
            may_be_off: true,
        }))
    }
}
