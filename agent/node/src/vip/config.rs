//! Defines the configuration file of the VIP watcher (see [`crate::vip`]). The agent generates the file with the
//! function `model::render::watched`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use model::role::types::{DnsName, ProxyKind};

/// API server addresses, keyed by node name.
pub type ApiServers = BTreeMap<DnsName, Ipv4Addr>;

/// The VIP watcher's settings: the health check that decides whether this node may own the VIP, and the proxy's
/// backend servers.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The health check that decides whether this node may own the VIP. `None` if no other node can own the VIP.
    pub check: Option<Check>,
    pub address: Option<SocketAddr>,
    /// The local proxy and the API servers that it forwards to. `None` if this node runs no proxy.
    pub servers: Option<Servers>,
}

/// The proxy type and the API servers that the proxy forwards to.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Servers {
    pub proxy: ProxyKind,
    /// The API servers listed in this node's configuration (the role file). Does not include API servers that the
    /// watcher discovers later.
    #[serde(rename = "given")]
    pub configured: ApiServers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// Probes the local proxy's health endpoint over plain HTTP.
    Proxy,
    /// Probes the local API server's /readyz endpoint, and verifies the server's certificate against the cluster CA.
    ApiServer,
}
