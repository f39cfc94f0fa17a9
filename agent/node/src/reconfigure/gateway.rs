//! Checks that a gateway is present on this node's link.
//!
//! The coordinator may be in the node's subnet, so its confirmation says nothing about the gateway.

use std::error::Error;
use std::net::IpAddr;

use host::retry::Reason;
use host::{Command, Host};
use model::role::NodeSpec;

pub fn probe(host: &dyn Host, spec: &NodeSpec, gateway: &str) -> Result<(), Reason> {
    resolve(host, spec, gateway).map_err(|why| format!("the gateway {gateway} is unreachable: {why}").into())
}

/// Succeeds if the gateway has a link-layer address.
fn resolve(host: &dyn Host, spec: &NodeSpec, gateway: &str) -> Result<(), Box<dyn Error>> {
    // After a boot, the lease may have arrived since the role file was read.
    let own = host::dhcp::lease(host, spec).unwrap_or(spec.address()).to_string();
    let listed = host.run(&Command::query("ip", ["-oneline", "address", "show", "to", &own]))?.stdout;
    let interface = listed.split_whitespace().nth(1).ok_or("no interface has the node's address")?;
    let (responds, requests) = match gateway.parse()? {
        IpAddr::V4(address) => {
            let heard = host.ask_link(interface, &[address])?;
            (heard.owners.iter().any(|(owner, _)| *owner == address), "ARP requests")
        }
        IpAddr::V6(_) => {
            // The ping only starts neighbor discovery. Its result is ignored, because a router may drop echo requests.
            _ = host.run(&Command::query("ping", ["-n", "-c1", "-W2", "-I", interface, gateway]));
            let entry =
                host.run(&Command::query("ip", ["neighbor", "show", "to", gateway, "dev", interface]))?;
            (entry.stdout.contains(" lladdr "), "neighbor solicitations")
        }
    };
    if responds { Ok(()) } else { Err(format!("it does not respond to {requests}").into()) }
}
