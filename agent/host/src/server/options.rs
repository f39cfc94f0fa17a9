//! Defines the settings of a server.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::tls::ConfigSource;

pub struct Options {
    /// The name of the server's threads.
    pub name: &'static str,
    /// The time limit for a connection, from accepting it to the end of the response, including the TLS handshake.
    ///
    /// For a file or a stream it is an idle timeout: it restarts whenever the client accepts another part.
    pub timeout: Duration,
    /// The size limit of a request body. The request line and the headers have a fixed limit of 8 KiB.
    pub max_body_bytes: usize,
    /// The limit on concurrent connections, and on concurrent handlers.
    ///
    /// At the limit, a new connection closes the oldest one, preferably a non-peer's. A download in progress is closed
    /// only if it is a non-peer's and the new connection is a peer's.
    pub max_connections: usize,
    /// The client addresses whose connections are closed last. This does not authenticate a client.
    pub peers: BTreeSet<IpAddr>,
    pub privileged: Option<CertificateFilter>,
    /// `None` serves plain HTTP.
    pub tls: Option<ConfigSource>,
}

/// Returns the privileges of a verified client certificate in DER format. The function must not block.
pub type CertificateFilter = Box<dyn Fn(&[u8]) -> Option<Privileges> + Send + Sync>;

pub struct Privileges {
    /// Whether the client counts as a peer.
    pub is_peer: bool,
    pub max_body_bytes: usize,
}
