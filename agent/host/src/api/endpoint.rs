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
