//! Finds the current address of a node that uses DHCP.

use std::net::Ipv4Addr;

use model::role::NodeSpec;
use model::role::types::{HostAddress, NodeAddress};

use crate::{Command, Host};

/// Returns `None` if the node has a static address, or no lease in its subnet.
pub fn lease(host: &dyn Host, spec: &NodeSpec) -> Option<Ipv4Addr> {
    let NodeAddress::Dhcp(subnet) = spec.network.address else { return None };
    let command =
        Command::query("ip", ["-4", "-oneline", "address", "show", "to", &subnet.to_string(), "primary"]);
    let listed =
        host.run(&command).inspect_err(|error| log::warn!("cannot read the DHCP address: {error}")).ok()?;
    // kube-proxy in IPVS mode adds load balancer addresses to an interface, each as a /32.
    let mut addresses = listed.stdout.split_whitespace().filter_map(|word| word.parse::<HostAddress>().ok());
    addresses.find(|address| address.prefix() < 32).map(|address| address.ip())
}
