//! One attempt to connect, as every path to a cluster makes it.

use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::kube::without_os_code;
use host::route::NoRoute;

/// Why one attempt to connect has failed, before any diagnosis.
#[derive(Debug, Clone)]
pub(super) enum DialError {
    /// The other side of the route reports that the target refuses the connection or is unreachable.
    Rejected(String),
    TimedOut,
    Route(NoRoute),
}

pub(super) fn dial_directly(address: SocketAddr, timeout: Duration) -> Result<TcpStream, DialError> {
    TcpStream::connect_timeout(&address, timeout).map_err(|error| DialError::Rejected(without_os_code(error)))
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
