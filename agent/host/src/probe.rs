//! Tests a name, a TCP port or a URL from this host, one stage at a time. No response body is read.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use reqwest::blocking::Client;
use reqwest::{Certificate, Proxy, StatusCode, Url};

use crate::kube::{root_cause, tls_error, without_os_code};
use model::node_api::probe::{Failure, ProbeResult, Stage, Target};
use model::role::shared::Registry;
use model::role::types::{ProxyUrl, Secret};

/// The limit for each of the resolver, the connection and the request. The workstation waits 40 s for all three.
const STAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit on the addresses to which a connection is tried.
const MAX_ADDRESSES: usize = 4;

/// How the container runtime reaches a URL.
#[derive(Default)]
pub struct Path<'a> {
    pub proxy: Option<&'a ProxyUrl>,
    pub proxy_login: Option<(&'a str, &'a Secret)>,
    /// The settings of the registry at the URL's host.
    pub registry: Option<&'a Registry>,
}

pub fn run(target: &Target, path: &Path<'_>) -> ProbeResult {
    let (start, mut result) = (Instant::now(), ProbeResult::default());
    result.failure = stages(target, path, &mut result).err();
    ProbeResult { milliseconds: start.elapsed().as_millis().try_into().unwrap_or(u64::MAX), ..result }
}

fn stages(target: &Target, path: &Path<'_>, result: &mut ProbeResult) -> Result<(), Failure> {
    let first_hop = |url: &Url| {
        format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
    };
    let server = match (target, path.proxy) {
        (Target::Name(name), _) => format!("{name}:0"),
        (Target::Port(..), _) => target.to_string(),
        (Target::Url(url), None) => first_hop(url),
        (Target::Url(_), Some(proxy)) => {
            result.proxy = Some(proxy.to_string());
            first_hop(&proxy.to_string().parse().map_err(|error| failure(Stage::Proxy, error))?)
        }
    };
    let addresses = resolve(server)?;
    result.addresses = addresses.iter().map(SocketAddr::ip).collect();
    if matches!(target, Target::Name(_)) {
        return Ok(());
    }
    let address = *result.connected_to.insert(connect(&addresses)?);
    let Target::Url(url) = target else { return Ok(()) };
    let status = request(url, address, path)?;
    result.http_status = Some(status.as_u16());
    // A client error still shows that the server is reachable: a registry responds with 401.
    match status {
        StatusCode::PROXY_AUTHENTICATION_REQUIRED => Err(failure(Stage::Proxy, format!("HTTP {status}"))),
        _ if status.is_server_error() => Err(failure(Stage::Http, format!("HTTP {status}"))),
        _ => Ok(()),
    }
}

fn failure(stage: Stage, cause: impl ToString) -> Failure {
    Failure { stage, cause: without_os_code(cause) }
}

/// getaddrinfo(3) has no timeout, so it runs in a thread that may be left behind.
fn resolve(server: String) -> Result<Vec<SocketAddr>, Failure> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(server.to_socket_addrs()));
    let found = receiver.recv_timeout(STAGE_TIMEOUT).map_err(|_| failure(Stage::Dns, "timed out"))?;
    Ok(found.map_err(|error| failure(Stage::Dns, error))?.collect())
}

/// Returns the first address that accepts a connection.
fn connect(addresses: &[SocketAddr]) -> Result<SocketAddr, Failure> {
    let (tried, mut errors) = (&addresses[..addresses.len().min(MAX_ADDRESSES)], Vec::new());
    for address in tried {
        match TcpStream::connect_timeout(address, STAGE_TIMEOUT / tried.len() as u32) {
            Ok(_) => return Ok(*address),
            Err(error) => errors.push(format!("{address}: {}", without_os_code(error))),
        }
    }
    Err(failure(Stage::Tcp, errors.join("; ")))
}

/// `address` is that of the server or of the proxy.
fn request(url: &Url, address: SocketAddr, path: &Path<'_>) -> Result<StatusCode, Failure> {
    let send = || {
        let ca = path.registry.and_then(|it| it.ca.as_ref()).map(ToString::to_string).unwrap_or_default();
        let mut builder = Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .tls_certs_merge(Certificate::from_pem_bundle(ca.as_bytes())?)
            .tls_danger_accept_invalid_certs(path.registry.is_some_and(|it| it.insecure))
            .resolve(path.proxy.map(ProxyUrl::host).or(url.host_str()).unwrap_or_default(), address)
            .connect_timeout(STAGE_TIMEOUT / 2)
            .timeout(STAGE_TIMEOUT);
        if let Some(proxy) = path.proxy {
            let proxy = Proxy::all(proxy.to_string())?;
            let login =
                |proxy: Proxy, (user, password): &(&str, &Secret)| proxy.basic_auth(user, password.expose());
            builder = builder.proxy(path.proxy_login.iter().fold(proxy, login));
        }
        builder.build()?.get(url.clone()).send()
    };
    send().map(|response| response.status()).map_err(|error| {
        // The first hop has accepted a connection, so only a tunnel or a handshake can still fail to connect.
        let stage = match error.is_connect() {
            true if path.proxy.is_some() && tls_error(&error).is_none() => Stage::Proxy,
            true if url.scheme() == "https" => Stage::Tls,
            _ => Stage::Http,
        };
        failure(stage, root_cause(&error))
    })
}
