//! One attempt to connect, as every path to a cluster makes it.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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

/// Whether the other end responds to a TLS handshake. A connection alone proves nothing if a proxy or a forwarded port
/// accepts it before the target has.
pub(super) fn speaks_tls(mut stream: TcpStream, timeout: Duration) -> bool {
    const ALERT: u8 = 21;
    const HANDSHAKE: u8 = 22;
    let mut first_byte = || {
        stream.set_read_timeout(Some(timeout))?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config =
            rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth();
        rustls::ClientConnection::new(Arc::new(config), Ipv4Addr::UNSPECIFIED.into())?
            .write_tls(&mut stream)?;
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        Ok::<_, Box<dyn std::error::Error>>(byte)
    };
    matches!(first_byte(), Ok([ALERT | HANDSHAKE]))
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
