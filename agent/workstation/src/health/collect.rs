//! Queries the API, the API servers' certificates and the neighbour table, each with a timeout.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{
    ApiServerProbe, Expected, NetworkPolicies, Observations, Probe, Token, VipProbe, kubelets, pod_network,
    tls, vip, writes,
};
use crate::client::connector;
use crate::client::kubernetes::reach;
use crate::project::cluster_file::Cluster;
use host::api::kubeconfig::Kubeconfig;
use host::api::objects::{Node, Pod, TokenSecret};
use host::api::paths::{self, KUBE_NODE_LEASE, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::{cluster_configuration, dns};
use host::kube::KubeError;
use model::pki::end_of;
use model::ports;
use model::role::types::{EndpointBy, ProxyKind, RoleName};

/// The deadline of a check that the others do not need.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Collects all observations. Only a failed API request is an error.
pub fn observe(config: &Kubeconfig, cluster: Option<&Cluster>) -> Result<Observations, KubeError> {
    let (kube, server, endpoint_error) = reach(config, cluster)?;
    let nodes = kube.nodes()?;
    let pods = kube.list::<Pod>(Some(KUBE_SYSTEM))?;
    let forwarded = connector::is_forwarded_port(&config.server());
    let here = cluster.filter(|_| !forwarded);
    let planes = if forwarded { Vec::new() } else { planes(config, cluster, &nodes) };
    let readyz = kube.get(paths::READYZ_VERBOSE).map_err(|error| error.to_string());
    Ok(Observations {
        now: OffsetDateTime::now_utc(),
        server,
        endpoint_error,
        moved_vip: here
            .and_then(|cluster| cluster.endpoint.vip)
            .filter(|vip| config.host.parse().is_ok_and(|host: Ipv4Addr| host != *vip)),
        version: kube.version()?,
        kubeadm: cluster_configuration::find(&kube)?,
        coredns: dns::deployment(&kube)?,
        dns_slices: dns::endpoint_slices(&kube)?,
        tokens: kube.items::<TokenSecret>(paths::BOOTSTRAP_TOKENS)?.iter().filter_map(token).collect(),
        readyz,
        server_time: kube.clock().ok(),
        leases: kube.list(Some(KUBE_NODE_LEASE))?,
        kubelets: kubelets::ends(&kube, &nodes),
        reached: pod_network::reached(&kube, &pods),
        network_policies: match cluster {
            Some(cluster) if cluster.ignore_network_policies => NetworkPolicies::default(),
            _ => NetworkPolicies::read(&kube)?,
        },
        database: kube.get(paths::METRICS).ok().and_then(|metrics| writes::database_size(&metrics)),
        ca: end_of(&config.ca),
        admin: end_of(&config.certificate),
        vip: here.and_then(|cluster| find_vip_owner(config, cluster, &planes)),
        snapshots: cluster.map(|cluster| cluster.snapshots.clone()),
        is_adopted: cluster.is_some_and(|cluster| cluster.adopted),
        planes,
        forwarded,
        expected: cluster.map(expected).unwrap_or_default(),
        external_etcd: here.map(external_etcd).unwrap_or_default(),
        nodes,
        pods,
    })
}

/// The certificate of each API server, by TLS handshakes that run all at once.
fn planes(config: &Kubeconfig, cluster: Option<&Cluster>, nodes: &[Node]) -> Vec<ApiServerProbe> {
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
    std::thread::scope(|scope| {
        let ask = |ip: Ipv4Addr| {
            tls::certificate(
                &config.ca,
                SocketAddr::from((ip, ports::API_SERVER)),
                &ip.to_string(),
                PROBE_TIMEOUT,
            )
        };
        let threads: Vec<_> = list.iter().map(|(name, ip)| (name, scope.spawn(move || ask(*ip)))).collect();
        let answer = |(name, thread): (&String, std::thread::ScopedJoinHandle<'_, _>)| {
            Some(ApiServerProbe { node: name.clone(), certificate: thread.join().ok()? })
        };
        threads.into_iter().filter_map(answer).collect()
    })
}

fn token(secret: &TokenSecret) -> Option<Token> {
    let text = |base64: &str| {
        use base64::Engine;
        let bytes = base64::engine::general_purpose::STANDARD.decode(base64).ok()?;
        String::from_utf8(bytes).ok()
    };
    let ends = secret.data.expiration.as_deref().and_then(text);
    let ends = ends.and_then(|ends| OffsetDateTime::parse(&ends, &Rfc3339).ok());
    Some(Token { id: secret.data.id.as_deref().and_then(text)?, ends })
}

fn find_vip_owner(config: &Kubeconfig, cluster: &Cluster, planes: &[ApiServerProbe]) -> Option<VipProbe> {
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

fn expected(cluster: &Cluster) -> Vec<Expected> {
    let nodes = cluster.nodes.iter().filter(|n| n.role.runs_kubelet());
    nodes
        .map(|n| Expected { name: n.name.to_string(), control_plane: n.role == RoleName::ControlPlane })
        .collect()
}

/// Checks which members of an external etcd listen: without a certificate of etcd's CA nothing else can be known.
fn external_etcd(cluster: &Cluster) -> Vec<Probe> {
    let members = cluster.with_role(RoleName::Etcd);
    let reach = |ip: Ipv4Addr| connector::check_listening((ip, ports::ETCD_CLIENT).into(), PROBE_TIMEOUT);
    members
        .map(|n| Probe {
            name: n.name.to_string(),
            error: reach(n.address.ip()).err().map(|error| error.to_string()),
        })
        .collect()
}
