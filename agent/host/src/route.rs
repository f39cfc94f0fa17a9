//! Lets the workstation route the connections of this crate's HTTP clients. A node installs no route, and connects
//! directly.
//!
//! The route is process-wide, so that no client can bypass it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

use reqwest::blocking::ClientBuilder;
use reqwest::{Proxy, Url};

use crate::error::StepError;

static ROUTE: OnceLock<&'static dyn Route> = OnceLock::new();

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Target {
    Address(SocketAddr),
    /// A host name that the route resolves, and a port.
    Name(String, u16),
}

impl Target {
    pub fn new(host: &str, port: u16) -> Self {
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => Self::Address((ip, port).into()),
            Err(_) => Self::Name(host.to_owned(), port),
        }
    }

    pub fn of_url(url: &Url) -> Option<Self> {
        Some(Self::new(url.host_str()?, url.port_or_known_default()?))
    }

    pub fn port(&self) -> u16 {
        match self {
            Self::Address(address) => address.port(),
            Self::Name(_, port) => *port,
        }
    }

    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Address(address) => address.ip().is_loopback(),
            Self::Name(name, _) => name == "localhost",
        }
    }
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self::Address(address)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

/// The route has failed, so nothing is known about the target.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct NoRoute {
    pub cause: String,
    pub remedy: &'static str,
    /// Whether a cluster that is powered off, or does not exist yet, would give the same result.
    pub may_be_off: bool,
}

/// Why a connection has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The route works, and the target does not respond.
    #[error("{0}")]
    Target(String),
    #[error(transparent)]
    Route(#[from] NoRoute),
}

pub trait Route: Sync {
    /// Whether a connection to a node or to the cluster's endpoint goes through [`Route::relay`].
    fn carries_cluster(&self, target: &Target) -> bool;
    /// The same for any other server, such as an S3 or update server.
    fn carries_server(&self, target: &Target) -> bool;
    /// Returns the URL of a SOCKS5 proxy that connects to `target`, whichever host the client requests.
    fn relay(&self, target: &Target) -> Url;
    /// Determines why a relayed request has failed. `reason` is what the client has seen.
    fn diagnose(&self, target: &Target, reason: String) -> Failure;
}

/// Only the first call has an effect.
pub fn install(route: &'static dyn Route) {
    ROUTE.get_or_init(|| route);
}

/// Routes a client of the cluster. `locate` returns the target of each request.
pub fn to_cluster(
    builder: ClientBuilder,
    locate: impl Fn(&Url) -> Option<Target> + Send + Sync + 'static,
) -> ClientBuilder {
    let Some(route) = ROUTE.get() else { return builder.no_proxy() };
    builder.no_proxy().proxy(Proxy::custom(move |url| {
        locate(url).filter(|target| route.carries_cluster(target)).map(|target| route.relay(&target))
    }))
}

/// Routes a client of the server at `url`. If the route does not carry that server, the client is unchanged.
pub fn to_server(builder: ClientBuilder, url: &str) -> ClientBuilder {
    match carrier_of_server(url) {
        Some(_) => to_cluster(builder, Target::of_url),
        None => builder,
    }
}

fn carrier_of_server(url: &str) -> Option<(&'static dyn Route, Target)> {
    let (route, target) = (*ROUTE.get()?, Target::of_url(&url.parse().ok()?)?);
    route.carries_server(&target).then_some((route, target))
}

/// Determines why a request to the cluster got no response.
pub fn diagnose(target: &Target, reason: String) -> Failure {
    match ROUTE.get().filter(|route| route.carries_cluster(target)) {
        Some(route) => route.diagnose(target, reason),
        None => Failure::Target(reason),
    }
}

/// Returns the route's error, if the route is why a request to the server at `url` has failed.
pub fn failure_of_route(url: &str, error: &reqwest::Error) -> Option<StepError> {
    let (route, target) = carrier_of_server(url).filter(|_| !error.is_status())?;
    match route.diagnose(&target, String::new()) {
        Failure::Route(NoRoute { cause, remedy, .. }) => Some(StepError::transient(cause, remedy)),
        Failure::Target(_) => None,
    }
}
