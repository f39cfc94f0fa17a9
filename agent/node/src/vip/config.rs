//! The watcher's configuration, which the agent writes ([`model::render::watched`]).

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use model::role::types::{DnsName, ProxyKind};

/// API servers by the names of their machines.
pub type List = BTreeMap<DnsName, Ipv4Addr>;

/// The settings by which the watcher decides whether this machine should hold the VIP.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The check by which this machine is healthy. Absent where no other machine may hold the VIP.
    pub check: Option<Check>,
    pub address: Option<SocketAddr>,
    /// The proxy and its API servers, where a proxy runs.
    pub servers: Option<Servers>,
}

/// The API servers that the proxy leads to.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Servers {
    pub proxy: ProxyKind,
    /// The servers of the role file.
    pub given: List,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// The proxy's own answer, by plain HTTP on this machine.
    Proxy,
    /// The local API server's /readyz, verified against the cluster's CA.
    ApiServer,
}
