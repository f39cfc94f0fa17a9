//! Connects through a proxy, and decides whether a failure is the target's or the proxy's.
//!
//! A proxy that has lost its own connection, such as `ssh -D` after a network change, times out like a node that is
//! powered off. A target therefore counts as unreachable only while the proxy is proven to work.

use std::collections::HashSet;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::dial::{DialError, lock};
use super::proxy::Proxy;
use host::route::{NoRoute, Target};

const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

pub struct Tunnel {
    pub proxy: Arc<Proxy>,
    /// Addresses in the cluster that usually accept connections.
    witnesses: Vec<SocketAddr>,
    last_reached: Mutex<Option<Target>>,
    /// The end and the result of the latest check. Concurrent failures share one check.
    last_check: Mutex<Option<(Instant, Result<(), NoRoute>)>>,
}

impl Tunnel {
    pub fn new(proxy: Proxy, witnesses: Vec<SocketAddr>) -> Self {
        Self {
            proxy: Arc::new(proxy),
            witnesses,
            last_reached: Mutex::default(),
            last_check: Mutex::default(),
        }
    }

    pub(super) fn dial(&self, target: &Target, timeout: Duration) -> Result<TcpStream, DialError> {
        self.proxy.dial(target, timeout).inspect(|_| *lock(&self.last_reached) = Some(target.clone()))
    }

    /// Checks the proxy after a connection to `failed` has failed. `was_rejected` means that the proxy reported this.
    pub fn check(&self, failed: &Target, was_rejected: bool) -> Result<(), NoRoute> {
        let (failed_at, last_reached) = (Instant::now(), lock(&self.last_reached).clone());
        if was_rejected && last_reached.is_some() {
            // A proxy that exits also closes its connections.
            return self.proxy.open(CHECK_TIMEOUT).map(drop);
        }
        let mut last_check = lock(&self.last_check);
        if let Some((_, result)) = last_check.as_ref().filter(|(at, _)| *at >= failed_at) {
            return result.clone();
        }
        let targets = self.witnesses.iter().copied().map(Target::from).chain(last_reached);
        let result = self.reach_any(targets.chain([failed.clone()]).collect());
        last_check.insert((Instant::now(), result)).1.clone()
    }

    fn reach_any(&self, targets: HashSet<Target>) -> Result<(), NoRoute> {
        let (send, results) = channel();
        for target in targets {
            let (proxy, send) = (self.proxy.clone(), send.clone());
            std::thread::spawn(move || send.send(proxy.dial(&target, CHECK_TIMEOUT).map(|_| target)));
        }
        drop(send);
        let mut fault = None;
        for result in results {
            match result {
                Ok(target) => {
                    *lock(&self.last_reached) = Some(target);
                    return Ok(());
                }
                Err(DialError::Route(error)) => fault = Some(error),
                Err(DialError::Rejected(_) | DialError::TimedOut) => {}
            }
        }
        Err(fault.unwrap_or_else(|| NoRoute {
            cause: format!("no node responds through the proxy {}", self.proxy),
            remedy: "check that the proxy is connected and may forward to the nodes, and that the nodes are powered on",
            may_be_off: true,
        }))
    }
}
