//! Probes the API servers, the VIP and an external etcd directly.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::concurrent::each;
use super::{tls, vip};
use crate::client::connector;
use crate::health::{ApiServerProbe, Probe, VipProbe};
use crate::project::cluster_file::Cluster;
use host::api::kubeconfig::Kubeconfig;
use host::api::objects::Node;
use model::ports;
use model::role::types::{EndpointBy, ProxyKind, RoleName};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the certificate of each API server.
pub fn planes(config: &Kubeconfig, cluster: Option<&Cluster>, nodes: &[Node]) -> Vec<ApiServerProbe> {
    let mut list: Vec<(String, Ipv4Addr)> = Vec::new();
    if let Some(cluster) = cluster {
        list.extend(cluster.with_role(RoleName::ControlPlane).map(|n| (n.name.to_string(), n.address.ip())));
    }
    for node in nodes {
        if node.is_control_plane()
            && !list.iter().any(|(known, _)| known == node.name())
            && let Some(ip) = node.address()
        {
            list.push((node.name().to_owned(), ip));
        }
    }
    each(&list, |(name, ip)| {
        let address = SocketAddr::from((*ip, ports::API_SERVER));
        let certificate = tls::certificate(&config.ca, address, &ip.to_string(), PROBE_TIMEOUT);
        ApiServerProbe { node: name.clone(), certificate }
    })
}

pub fn vip_owner(config: &Kubeconfig, cluster: &Cluster, planes: &[ApiServerProbe]) -> Option<VipProbe> {
    let address = cluster.endpoint.vip?;
    let holders: Vec<_> = cluster.vip_holders().map(|n| (n.name.to_string(), n.address.ip())).collect();
    let mut all = vec![address];
    all.extend(holders.iter().map(|(_, ip)| *ip));
    let neighbours = connector::on_cluster_network(|| vip::neighbours(&all)).unwrap_or_default();
    // Through a proxy any API server's certificate is seen.
    let direct = (cluster.endpoint.by == EndpointBy::Stacked && cluster.endpoint.proxy == ProxyKind::None)
        .then(|| {
            let at = SocketAddr::from((address, cluster.endpoint.port));
            tls::certificate(&config.ca, at, &address.to_string(), PROBE_TIMEOUT).ok()
        })
        .flatten();
    let holder = vip::holder(address, &holders, &neighbours, direct.as_ref(), planes);
    Some(VipProbe { address: address.to_string(), holder })
}

/// Checks which members of an external etcd listen: without a certificate of etcd's CA nothing else can be known.
pub fn external_etcd(cluster: &Cluster) -> Vec<Probe> {
    each(&Vec::from_iter(cluster.with_role(RoleName::Etcd)), |node| {
        let result =
            connector::check_listening((node.address.ip(), ports::ETCD_CLIENT).into(), PROBE_TIMEOUT);
        Probe { name: node.name.to_string(), error: result.err().map(|error| error.to_string()) }
    })
}
