//! Opens every connection from the workstation to a cluster: directly, through a proxy, or into a local cluster.
//!
//! | if | the connector uses |
//! |---|---|
//! | the command has `--proxy` | that proxy |
//! | `kindling up` has created the cluster | the cluster's private network |
//! | the kubeconfig has `proxy-url` | that proxy |
//! | `$KINDLING_PROXY` is set | that proxy |
//! | none of these applies | the host's network |
//!
//! The code that loads a cluster file or a kubeconfig reports it here. The first connection fixes the choice.

mod dial;
pub mod local;
mod monitor;
mod proxy;
mod relay;
mod tunnel;

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use reqwest::Url;

use crate::project::cluster_file::Cluster;
use crate::project::directory::ClusterDirectory;
use dial::{DialError, dial_directly, lock, speaks_tls};
use host::route::{self, Failure, NoRoute, Route, Target};
use local::LocalNetwork;
use model::error::{CliError, Exit};
use model::role::types::{RoleName, Secret};
use proxy::Proxy;
use relay::Relay;
use tunnel::Tunnel;

pub const PROXY_VARIABLE: &str = "KINDLING_PROXY";
const PROXY_REMEDY: &str = "specify the proxy as socks5://HOST:PORT or http://HOST:PORT";
/// How many nodes are tried, to find out whether a proxy works.
const MAX_WITNESSES: usize = 6;

static CONNECTOR: Connector =
    Connector { inputs: Mutex::new(Inputs::NONE), path: OnceLock::new(), relay: OnceLock::new() };

struct Connector {
    inputs: Mutex<Inputs>,
    path: OnceLock<NetworkPath>,
    relay: OnceLock<io::Result<Relay>>,
}

struct Inputs {
    flag: Option<Proxy>,
    local: Option<Result<LocalNetwork, NoRoute>>,
    kubeconfig: Option<Proxy>,
    variable: Option<Result<Proxy, NoRoute>>,
    witnesses: Vec<SocketAddr>,
}

impl Inputs {
    const NONE: Self =
        Self { flag: None, local: None, kubeconfig: None, variable: None, witnesses: Vec::new() };
}

enum NetworkPath {
    Direct,
    Proxy(Tunnel),
    Local(LocalNetwork),
    /// The path that the operator has chosen cannot be used. Another path could lead to another cluster.
    Unusable(NoRoute),
}

/// Makes the connector carry all connections of this process. `flag` is the value of `--proxy`.
pub fn install(flag: Option<&str>) -> Result<(), CliError> {
    let usage = |why: &str, remedy: &str| CliError::new(Exit::Usage, format!("--proxy {why}"), remedy);
    let flag = flag.map(Proxy::parse).transpose().map_err(|why| usage(why, PROXY_REMEDY))?;
    if flag.as_ref().is_some_and(Proxy::has_credentials) {
        return Err(usage(
            "contains credentials, which other users of this host can read",
            "put the URL into the environment variable KINDLING_PROXY instead",
        ));
    }
    let variable = std::env::var_os(PROXY_VARIABLE).filter(|it| !it.is_empty()).map(|url| {
        Proxy::parse(&url.to_string_lossy()).map_err(|why| NoRoute {
            cause: format!("${PROXY_VARIABLE} {why}"),
            remedy: PROXY_REMEDY,
            may_be_off: false,
        })
    });
    *lock(&CONNECTOR.inputs) = Inputs { flag, variable, ..Inputs::NONE };
    route::install(&CONNECTOR);
    Ok(())
}

/// Reports the cluster that the command operates on. `file` is the path of its cluster file.
pub fn use_cluster(cluster: &Cluster, file: &Path) {
    let mut nodes = Vec::from_iter(cluster.nodes.iter().filter(|node| !node.address.is_dhcp()));
    nodes.sort_by_key(|node| node.role != RoleName::ControlPlane);
    let witnesses = nodes.iter().map(|node| (node.address.ip(), cluster.node_api_port()).into());
    let mut inputs = lock(&CONNECTOR.inputs);
    inputs.witnesses = witnesses.take(MAX_WITNESSES).collect();
    if inputs.local.is_none() {
        inputs.local = LocalNetwork::of_cluster(&ClusterDirectory::of(file), &cluster.name);
    }
}

/// Reports the kubeconfig that the command uses. `proxy` is the value of its `proxy-url`.
pub fn use_kubeconfig(file: &Path, proxy: Option<&Secret>) -> Result<(), CliError> {
    let proxy = proxy.map(|url| Proxy::parse(url.expose())).transpose().map_err(|why| {
        CliError::new(Exit::Config, format!("the `proxy-url` in {} {why}", file.display()), PROXY_REMEDY)
    })?;
    let mut inputs = lock(&CONNECTOR.inputs);
    inputs.kubeconfig = proxy;
    if let Some(local) = LocalNetwork::of_kubeconfig(file) {
        inputs.local = Some(local);
    }
    Ok(())
}

/// Returns the state directory, if the cluster is a local one.
pub fn local_state() -> Option<std::path::PathBuf> {
    match CONNECTOR.path() {
        NetworkPath::Local(network) => Some(network.state().to_owned()),
        _ => None,
    }
}

/// Describes the path to the cluster, unless it is the host's network.
pub fn describe() -> Option<String> {
    match CONNECTOR.path() {
        NetworkPath::Direct | NetworkPath::Unusable(_) => None,
        NetworkPath::Proxy(tunnel) => Some(format!("connected through the proxy {}", tunnel.proxy)),
        NetworkPath::Local(network) => {
            Some(format!("connected to the local cluster in {}", network.state().display()))
        }
    }
}

/// Whether `api` is a forwarded port that leads only to the Kubernetes API. The nodes' addresses then belong to another
/// network than this host's, and must not be used.
pub fn is_forwarded_port(api: &Target) -> bool {
    api.is_loopback() && matches!(CONNECTOR.path(), NetworkPath::Direct)
}

/// Resolves the name of the cluster's endpoint. A proxy resolves names itself.
pub fn resolve(target: &Target) -> io::Result<Vec<Target>> {
    match (target, CONNECTOR.path()) {
        (Target::Name(name, port), _) if !CONNECTOR.carries_cluster(target) => {
            Ok((name.as_str(), *port).to_socket_addrs()?.map(Target::from).collect())
        }
        (Target::Name(..), NetworkPath::Local(network)) => Ok(vec![network.api().into()]),
        _ => Ok(vec![target.clone()]),
    }
}

/// Connects to a target from [`resolve`]. A read or a write also times out after `timeout`.
pub fn connect(target: &Target, timeout: Duration) -> Result<TcpStream, Failure> {
    let stream = CONNECTOR
        .dial(target, timeout)
        .map_err(|error| CONNECTOR.explain(target, Some(error), "timed out".into()))?;
    let limited = stream.set_read_timeout(Some(timeout)).and(stream.set_write_timeout(Some(timeout)));
    limited.map(|()| stream).map_err(|error| Failure::Target(error.to_string()))
}

/// Whether [`connect`] succeeds before the target has accepted the connection, as with QEMU's forwarded ports.
pub fn accepts_early() -> bool {
    matches!(CONNECTOR.path(), NetworkPath::Local(network) if network.has_vms())
}

/// Checks that a TLS server listens at `address`.
pub fn check_listening(address: SocketAddr, timeout: Duration) -> Result<(), Failure> {
    let target = &address.into();
    let stream = connect(target, timeout)?;
    let is_proof = !accepts_early() && !matches!(CONNECTOR.path(), NetworkPath::Proxy(_));
    if is_proof || speaks_tls(stream, timeout) {
        return Ok(());
    }
    Err(route::diagnose(target, "no response to a TLS handshake".into()))
}

/// Runs `work` where this host has an address that the nodes can route to. `None` if it has no such address.
pub fn on_cluster_network<T: Send>(work: impl FnOnce() -> T + Send) -> Option<T> {
    match CONNECTOR.path() {
        NetworkPath::Direct => Some(work()),
        NetworkPath::Local(network) => network.enter(work)?.ok(),
        NetworkPath::Proxy(_) | NetworkPath::Unusable(_) => None,
    }
}

impl Connector {
    fn path(&self) -> &NetworkPath {
        self.path.get_or_init(|| {
            let Inputs { flag, local, kubeconfig, variable, witnesses } =
                std::mem::replace(&mut *lock(&self.inputs), Inputs::NONE);
            let through = |proxy| NetworkPath::Proxy(Tunnel::new(proxy, witnesses));
            match (flag, local) {
                (Some(proxy), _) => through(proxy),
                (None, Some(local)) => local.map_or_else(NetworkPath::Unusable, NetworkPath::Local),
                (None, None) => match kubeconfig.map(Ok).or(variable) {
                    Some(proxy) => proxy.map_or_else(NetworkPath::Unusable, through),
                    None => NetworkPath::Direct,
                },
            }
        })
    }

    fn dial(&self, target: &Target, timeout: Duration) -> Result<TcpStream, DialError> {
        match (self.path(), target) {
            (_, Target::Address(address)) if !self.carries_cluster(target) => {
                dial_directly(*address, timeout)
            }
            (NetworkPath::Proxy(tunnel), _) => tunnel.dial(target, timeout),
            (NetworkPath::Local(network), Target::Address(address)) => network.dial(*address, timeout),
            (NetworkPath::Unusable(error), _) => Err(DialError::Route(error.clone())),
            (_, Target::Name(name, _)) => Err(DialError::Rejected(format!("cannot resolve {name}"))),
            (NetworkPath::Direct, Target::Address(_)) => unreachable!("the first arm handles a direct path"),
        }
    }

    /// `error` is `None` if the connection was established, or is still being established.
    fn explain(&self, target: &Target, error: Option<DialError>, reason: String) -> Failure {
        let (was_rejected, reason) = match error {
            Some(DialError::Route(error)) => return error.into(),
            Some(DialError::Rejected(why)) => (true, why),
            Some(DialError::TimedOut) | None => (false, reason),
        };
        let route = match self.path() {
            _ if !self.carries_cluster(target) => Ok(()),
            NetworkPath::Direct => Ok(()),
            NetworkPath::Proxy(tunnel) => tunnel.check(target, was_rejected),
            NetworkPath::Local(network) => network.check(),
            NetworkPath::Unusable(error) => Err(error.clone()),
        };
        route.map_or_else(Failure::Route, |()| Failure::Target(reason))
    }
}

impl Route for Connector {
    fn carries_cluster(&self, target: &Target) -> bool {
        match self.path() {
            NetworkPath::Direct => false,
            // The kubeconfig of a local cluster has a port on this host.
            NetworkPath::Local(network) => !target.is_loopback() && !network.is_entered(),
            NetworkPath::Proxy(_) | NetworkPath::Unusable(_) => true,
        }
    }

    fn carries_server(&self, target: &Target) -> bool {
        match self.path() {
            NetworkPath::Local(network) => network.contains(target) && self.carries_cluster(target),
            _ => self.carries_cluster(target),
        }
    }

    fn relay(&self, target: &Target) -> Url {
        match self.relay.get_or_init(|| Relay::start(|target, timeout| CONNECTOR.dial(target, timeout))) {
            Ok(relay) => relay.url(target),
            Err(_) => Relay::closed_url(),
        }
    }

    fn diagnose(&self, target: &Target, reason: String) -> Failure {
        let error = match self.relay.get() {
            Some(Ok(relay)) => relay.last_error(target),
            Some(Err(error)) => Some(DialError::Route(NoRoute {
                cause: format!("cannot listen on 127.0.0.1 to relay the connection to {target}: {error}"),
                remedy: "bring up this host's loopback interface",
                may_be_off: false,
            })),
            None => None,
        };
        self.explain(target, error, reason)
    }
}
