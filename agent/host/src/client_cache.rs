//! Keeps recently used API clients, so that repeated requests reuse their TLS connections.

use std::sync::Mutex;
use std::time::Duration;

use crate::kube::{Credentials, Kube, KubeError, Server};

/// Each client has a thread. The upgrade coordinator regularly uses fewer clients than this.
const MAX_CLIENTS: usize = 8;

type Key = (Server, Credentials, Duration);

/// The cached clients, least recently used first.
#[derive(Default)]
pub struct ClientCache(Mutex<Vec<(Key, Kube)>>);

impl ClientCache {
    /// Calls `send` with a client for these settings. A client whose server did not respond is discarded, because its
    /// other connections may be dead too.
    pub fn with<T>(
        &self,
        key: Key,
        send: impl FnOnce(&Kube) -> Result<T, KubeError>,
    ) -> Result<T, KubeError> {
        let clients = || self.0.lock().expect("the mutex is not poisoned");
        let cached = {
            let mut clients = clients();
            clients.iter().position(|(other, _)| *other == key).map(|at| clients.remove(at).1)
        };
        let client = cached.map_or_else(|| Kube::new(key.0.clone(), key.1.clone(), key.2), Ok)?;
        let result = send(&client);
        if !matches!(result, Err(KubeError::Unreachable { .. })) {
            let mut clients = clients();
            clients.push((key, client));
            if clients.len() > MAX_CLIENTS {
                clients.remove(0);
            }
        }
        result
    }
}
