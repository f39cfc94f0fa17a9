//! The addresses at which the cluster's endpoint answers.

use std::net::{IpAddr, SocketAddr};

use model::role::NodeSpec;
use model::role::types::HostOrAddress;

use crate::Host;
use crate::kube::Server;
use crate::retry::Reason;

/// The addresses of the cluster endpoint. Fails if its host name cannot be resolved.
pub fn endpoint_servers(host: &dyn Host, spec: &NodeSpec) -> Result<Vec<Server>, Reason> {
    let port = spec.endpoint.port;
    match &spec.endpoint.host {
        HostOrAddress::Address(ip) => Ok(vec![Server::at(&spec.ca, *ip, port)]),
        HostOrAddress::Name(name) => {
            // The name is verified even with a VIP, because the certificates of an adopted cluster may lack that address.
            let addresses = spec.endpoint.vip.map_or_else(|| host.resolve(name.as_str()), |vip| Ok(vec![vip])).map_err(|error| {
                Reason::new(
                    format!("cannot resolve the endpoint host name {name}: {error}"),
                    "add the name to the DNS servers in [network] dns, or set [endpoint] host to an IP address",
                )
            })?;
            Ok(addresses
                .into_iter()
                .map(|ip| Server {
                    ca: spec.ca.to_string(),
                    address: SocketAddr::new(IpAddr::V4(ip), port),
                    name: Some(name.to_string()),
                })
                .collect())
        }
    }
}

/// Whether the endpoint is this node's own address, or a name for it. Clients then reach no other API server.
pub fn is_own_address(host: &dyn Host, spec: &NodeSpec) -> bool {
    let servers = endpoint_servers(host, spec).unwrap_or_default();
    !servers.is_empty() && servers.iter().all(|server| server.address.ip() == spec.address())
}
