//! Defines the configuration file of the VIP watcher (see [`crate::vip`]). The agent generates the file with the
//! function `model::render::watched`.

use std::net::SocketAddr;

pub use crate::system::haproxy::ApiServers;
use model::role::types::ProxyKind;

/// The VIP watcher's settings. They define the health check that decides whether this node may own the VIP, and the
/// backend servers of this node's API server proxy (HAProxy or nginx).
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The health check that decides whether this node may own the VIP. `None` if this node has no VRRP peers, because
    /// no other node could then take over the VIP.
    pub check: Option<Check>,
    pub address: Option<SocketAddr>,
    /// This node's API server proxy (HAProxy or nginx) and its backend servers. `None` if this node runs no such proxy.
    pub servers: Option<Servers>,
    /// Present while the cluster is being adopted.
    pub handover: Option<super::handover::Settings>,
}

/// The type of this node's API server proxy (HAProxy or nginx), and the API servers that the proxy forwards to.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Servers {
    pub proxy: ProxyKind,
    /// The API servers listed in this node's role file. Does not include API servers that the VIP watcher later
    /// discovers in the cluster.
    #[serde(rename = "given")]
    pub configured: ApiServers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// Probes the health endpoint of this node's API server proxy (HAProxy or nginx) over plain HTTP.
    Proxy,
    /// Probes the local API server's /readyz endpoint, and verifies the server's certificate against the cluster CA.
    ApiServer,
}
