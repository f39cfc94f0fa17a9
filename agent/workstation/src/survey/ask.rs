//! Asks the API, the control planes and the link, each within a deadline.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{
    Answers, Expected, PlaneAnswer, Reached, Token, VipAnswer, kubelets, pod_network, tls, vip, writes,
};
use crate::cluster_file::Cluster;
use crate::connector;
use host::api::kubeconfig::Kubeconfig;
use host::api::objects::{Node, Pod, TokenSecret};
use host::api::paths::{self, KUBE_NODE_LEASE, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::{cluster_configuration, dns};
use host::error::StepError;
use host::kube::{Credentials, Kube, KubeError};
use host::route::Target;
use model::pki::end_of;
use model::ports;
use model::role::types::{EndpointBy, ProxyKind, RoleName, Secret};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The deadline of a check that the others do not need.
const SHORT: Duration = Duration::from_secs(3);

/// Collects all answers. Only a question that the API itself does not answer is an error.
pub fn ask(config: &Kubeconfig, cluster: Option<&Cluster>) -> Result<Answers, KubeError> {
    let (kube, server, endpoint_error) = reach(config, cluster)?;
    let nodes = kube.nodes()?;
    let pods = kube.list::<Pod>(Some(KUBE_SYSTEM))?;
    let forwarded = connector::is_forwarded_port(&config.server());
    let here = cluster.filter(|_| !forwarded);
    let planes = if forwarded { Vec::new() } else { planes(config, cluster, &nodes) };
    let readyz = kube.get(paths::READYZ_VERBOSE).map_err(|error| error.to_string());
    Ok(Answers {
        now: OffsetDateTime::now_utc(),
        server,
        endpoint_error,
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
        database: kube.get(paths::METRICS).ok().and_then(|metrics| writes::database_size(&metrics)),
        ca: end_of(&config.ca),
        admin: end_of(&config.certificate),
        vip: here.and_then(|cluster| who_holds(config, cluster, &planes)),
        snapshots: cluster.map(|cluster| cluster.snapshots.clone()),
        planes,
        forwarded,
        expected: cluster.map(expected).unwrap_or_default(),
        external_etcd: here.map(external_etcd).unwrap_or_default(),
        nodes,
        pods,
    })
}

/// Adds a remedy for the administrator to a failed API request.
pub fn refused(error: KubeError) -> StepError {
    let remedy = error.remedy().unwrap_or(match error {
        KubeError::Unreachable { .. } => {
            "check the route from this workstation to that address, and that the control plane nodes and load balancers are powered on; their consoles show what they are waiting for"
        }
        KubeError::Status { status: 401 | 403, .. } => {
            "pass this cluster's admin kubeconfig with --kubeconfig; `kindling render` writes it to seeds/admin.conf"
        }
        _ => "try again; if the error persists, run `kindling node status`",
    });
    StepError::transient(error.to_string(), remedy)
}

/// A client of the endpoint, or of any control plane that answers in its place.
pub fn reach(
    config: &Kubeconfig,
    cluster: Option<&Cluster>,
) -> Result<(Kube, String, Option<String>), KubeError> {
    let credentials =
        || Credentials::Certificate(Secret::new(config.certificate.clone() + config.key.expose()));
    let (targets, mut failure) = match endpoint(config, cluster) {
        Ok(targets) => (targets, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let of_endpoint = targets.len();
    let host_name = matches!(config.server(), Target::Name(..)).then_some(config.host.as_str());
    let endpoint = targets.into_iter().map(|target| (target, config.name.as_deref().or(host_name)));
    let cluster = cluster.filter(|_| !connector::is_forwarded_port(&config.server()));
    let planes = cluster.into_iter().flat_map(|c| c.with_role(RoleName::ControlPlane));
    let planes = planes.map(|node| (SocketAddr::from((node.address.ip(), ports::API_SERVER)).into(), None));
    for (n, (target, name)) in endpoint.chain(planes).enumerate() {
        let address = target.to_string();
        let kube = Kube::at(target, name, &config.ca, credentials(), TIMEOUT)?;
        match kube.get(paths::VERSION) {
            Ok(_) => {
                let error = failure.filter(|_| n >= of_endpoint).map(|error| error.to_string());
                return Ok((kube, address, error));
            }
            // A refusal is an answer: every other server would refuse, too.
            Err(error) if error.is_denied() => return Err(error),
            Err(error @ KubeError::NoRoute(_)) => return Err(error),
            Err(error) => {
                failure.get_or_insert(error);
            }
        }
    }
    Err(failure
        .unwrap_or_else(|| KubeError::Client(format!("{} does not resolve to any address", config.host))))
}

fn endpoint(config: &Kubeconfig, cluster: Option<&Cluster>) -> Result<Vec<Target>, KubeError> {
    // The workstation's resolver need not know the cluster's name.
    let vip = cluster.filter(|c| c.endpoint.host.to_string() == config.host).and_then(|c| c.endpoint.vip);
    let server = vip.map_or_else(|| config.server(), |vip| SocketAddr::from((vip, config.port)).into());
    connector::resolve(&server).map_err(|error| {
        KubeError::Client(format!("cannot resolve the endpoint host name {}: {error}", config.host))
    })
}

/// The certificate of each API server, by TLS handshakes that run all at once.
fn planes(config: &Kubeconfig, cluster: Option<&Cluster>, nodes: &[Node]) -> Vec<PlaneAnswer> {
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
            tls::certificate(&config.ca, SocketAddr::from((ip, ports::API_SERVER)), &ip.to_string(), SHORT)
        };
        let threads: Vec<_> = list.iter().map(|(name, ip)| (name, scope.spawn(move || ask(*ip)))).collect();
        let answer = |(name, thread): (&String, std::thread::ScopedJoinHandle<'_, _>)| {
            Some(PlaneAnswer { node: name.clone(), certificate: thread.join().ok()? })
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

fn who_holds(config: &Kubeconfig, cluster: &Cluster, planes: &[PlaneAnswer]) -> Option<VipAnswer> {
    let address = cluster.endpoint.vip?;
    let holders: Vec<_> = cluster.vip_holders().map(|n| (n.name.to_string(), n.address.ip())).collect();
    let mut all = vec![address];
    all.extend(holders.iter().map(|(_, ip)| *ip));
    let neighbours = connector::on_cluster_network(|| vip::neighbours(&all)).unwrap_or_default();
    // Through a proxy any API server's certificate is seen.
    let direct = (cluster.endpoint.by == EndpointBy::Stacked && cluster.endpoint.proxy == ProxyKind::None)
        .then(|| {
            let at = SocketAddr::from((address, cluster.endpoint.port));
            tls::certificate(&config.ca, at, &address.to_string(), SHORT).ok()
        })
        .flatten();
    let holder = vip::holder(address, &holders, &neighbours, direct.as_ref(), planes);
    Some(VipAnswer { address: address.to_string(), holder })
}

fn expected(cluster: &Cluster) -> Vec<Expected> {
    let nodes = cluster.nodes.iter().filter(|n| n.role.runs_kubelet());
    nodes
        .map(|n| Expected { name: n.name.to_string(), control_plane: n.role == RoleName::ControlPlane })
        .collect()
}

/// Checks which members of an external etcd listen: without a certificate of etcd's CA nothing else can be known.
fn external_etcd(cluster: &Cluster) -> Vec<Reached> {
    let members = cluster.with_role(RoleName::Etcd);
    let reach = |ip: Ipv4Addr| connector::check_listening((ip, ports::ETCD_CLIENT).into(), SHORT);
    members
        .map(|n| Reached {
            name: n.name.to_string(),
            error: reach(n.address.ip()).err().map(|error| error.to_string()),
        })
        .collect()
}
