//! Defines the watcher's configuration file, which the agent renders with `model::render::watched`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use model::role::types::{DnsName, ProxyKind};

/// API server addresses, keyed by node name.
pub type List = BTreeMap<DnsName, Ipv4Addr>;

/// The watcher's settings: the health check that decides VIP ownership, and the proxy's backends.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The health check for this node. `None` if no other node can own the VIP.
    pub check: Option<Check>,
    pub address: Option<SocketAddr>,
    /// The proxy and its API servers. `None` if this node runs no proxy.
    pub servers: Option<Servers>,
}

/// The proxy type and the API servers that the proxy forwards to.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Servers {
    pub proxy: ProxyKind,
    /// The API servers listed in the role file.
    pub given: List,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// The local proxy's health endpoint, over plain HTTP.
    Proxy,
    /// The local API server's /readyz, verified against the cluster's CA.
    ApiServer,
}
