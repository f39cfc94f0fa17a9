//! Checks the addresses of external servers against the cluster's networks and nodes. A server at such an address would
//! be unreachable, or would be something else.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::project::cluster_file::draft::Draft;
use model::role::shared::{Networking, host_of, is_host_of};
use model::role::types::{HostOrAddress, is_unicast};
use model::text::input::Findings;

/// The service that the nodes use a server for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    /// CoreDNS also queries these servers for the pods.
    Dns,
    Time,
    Images,
    /// An HTTP proxy.
    Web,
}

impl Server {
    fn name(self) -> &'static str {
        match self {
            Self::Dns => "DNS server",
            Self::Time => "NTP server",
            Self::Images => "registry",
            Self::Web => "HTTP proxy",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::Dns => {
                "use the DNS servers of the node network, outside the cluster, such as [\"10.0.0.2\"]"
            }
            Self::Time => "use NTP servers outside the cluster, such as [\"ntp.example.org\"]",
            Self::Images => {
                "use a registry outside the cluster: it must serve the system images before any pod can run"
            }
            Self::Web => "use an HTTP proxy outside the cluster, such as http://proxy.example.org:3128",
        }
    }
}

pub fn addresses(draft: &Draft, subnet: Option<Ipv4Net>, findings: &Findings) {
    let judge = |key: &str, server: Server, address: Ipv4Addr| {
        if let Some((reason, remedy)) = refused(draft, subnet, server, address) {
            findings.error(key, reason, remedy);
        }
    };
    if let Some(network) = &draft.network {
        network.settings.dns.iter().for_each(|address| judge("network.dns", Server::Dns, *address));
        if network.settings.dns.len() > MOST_DNS {
            findings.warning(
                "network.dns",
                format!("only the first {MOST_DNS} DNS servers are used (resolv.conf(5)), and each kubelet logs a warning about the rest"),
                format!("specify at most {MOST_DNS} DNS servers"),
            );
        }
        for server in &network.settings.time.ntp {
            judge("network.ntp", Server::Time, address_of(server));
        }
        for (key, url) in network.settings.proxies.given() {
            let host = url.host().parse().map(|host| address_of(&host));
            host.into_iter().for_each(|address| judge(&format!("network.{key}"), Server::Web, address));
        }
    }
    for (n, registry) in draft.registries.iter().enumerate() {
        for mirror in &registry.mirrors {
            check_registry(draft, subnet, &format!("registries[{n}].mirrors"), host_of(mirror), findings);
        }
    }
    if let Some(repository) = &draft.images.image_repository {
        check_registry(draft, subnet, "image_repository", host_of(repository), findings);
    }
    for name in &draft.control_plane.cert_sans {
        // Loopback is that of a forwarded port.
        if let HostOrAddress::Address(address) = name
            && !(is_unicast(*address) || address.is_loopback())
        {
            findings.error(
                "cert_sans",
                format!("{address} is not a valid unicast server address"),
                "list the DNS names and IP addresses that clients use to reach the API server",
            );
        }
    }
}

/// glibc's MAXNS.
const MOST_DNS: usize = 3;

/// A name is not checked, unless it refers to the local host.
fn address_of(host: &HostOrAddress) -> Ipv4Addr {
    match host {
        HostOrAddress::Address(address) => *address,
        HostOrAddress::Name(name) if name.is_localhost() => Ipv4Addr::LOCALHOST,
        // No cluster uses this address, and it passes all checks.
        HostOrAddress::Name(_) => Ipv4Addr::new(192, 0, 2, 1),
    }
}

fn check_registry(draft: &Draft, subnet: Option<Ipv4Net>, key: &str, host: &str, findings: &Findings) {
    let Ok(host) = host.split(':').next().unwrap_or(host).parse::<HostOrAddress>() else { return };
    let address = address_of(&host);
    if address.is_loopback() {
        findings.warning(
            key,
            format!("{host} is a loopback address, so it works only if a registry runs on every node"),
            "use a registry that all nodes can reach, unless every node runs a local registry",
        );
    } else if let Some((reason, remedy)) = refused(draft, subnet, Server::Images, address) {
        findings.error(key, reason, remedy);
    }
}

/// Why no server of this kind can have an address, and the remedy. CoreDNS exits if it detects a forwarding loop, and nodes
/// whose DNS server does not exist cannot resolve names.
fn refused(
    draft: &Draft,
    subnet: Option<Ipv4Net>,
    server: Server,
    address: Ipv4Addr,
) -> Option<(String, &'static str)> {
    let Networking { pods, services, .. } = &draft.networking;
    let vip = draft.endpoint.as_ref().and_then(|endpoint| endpoint.vip);
    if services.net().contains(&address) {
        let taken = if server == Server::Dns {
            ", and the address may belong to the cluster DNS Service"
        } else {
            ""
        };
        return Some((
            format!(
                "{address} is in the service CIDR ({services}): traffic to this address never leaves the cluster{taken}"
            ),
            "use a different server, or change the `services` CIDR",
        ));
    }
    if pods.net().contains(&address) {
        return Some((
            format!(
                "{address} is in the pod CIDR ({pods}): traffic to this address never leaves the cluster"
            ),
            "use a different server, or change the `pods` CIDR",
        ));
    }
    let name = server.name();
    let reason = if address.is_loopback() && server == Server::Dns {
        format!(
            "{address} is a loopback address: inside its pod, CoreDNS would forward queries to itself in a loop"
        )
    } else if address.is_loopback() {
        format!("{address} is a loopback address: each node would send the requests to itself")
    } else if !is_unicast(address)
        || subnet.is_some_and(|net| net.contains(&address) && !is_host_of(net, address))
    {
        format!("{address} is not a valid unicast host address")
    } else if vip == Some(address) {
        format!("{address} is the VIP of the API endpoint, where no {name} runs")
    } else {
        // A registry and a proxy may run on a worker.
        let is_of_nobody = matches!(server, Server::Dns | Server::Time);
        let node = draft.holder_of(address).filter(|_| is_of_nobody)?;
        format!("{address} is the address of node {node}, but no {name} runs on the cluster's nodes")
    };
    Some((reason, server.remedy()))
}
