//! Serves the files of an image to the nodes over HTTP.
//!
//! TLS is not needed, because the nodes verify each file's digest and the image contains no secrets.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::time::Duration;

use host::error::StepError;
use host::server::{self, Method, Options, Request, Response, StatusCode};

/// The time limit for receiving a request, and the idle timeout of a download.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of concurrent connections to this workstation's image server. If the server drops a node's
/// connection because of this limit, the node retries later.
///
/// Each download uses two file descriptors, and a process is commonly limited to 1024 file descriptors.
const MAX_CONNECTIONS: usize = 256;

/// Serves `files` from `directory` until this process exits, and returns the base URL.
///
/// `node` is the IP address of any cluster node. `listen` selects the server's address:
///
/// | `listen` | the server listens on | the URL contains |
/// |---|---|---|
/// | `None` | the local address that routes to `node`, and a random port | that address |
/// | an unspecified IP address, such as `0.0.0.0` | all addresses | the local address that routes to `node` |
/// | any other IP address | that address | that address |
pub fn serve(
    directory: &Path,
    mut files: Vec<String>,
    node: IpAddr,
    listen: Option<SocketAddr>,
) -> Result<String, StepError> {
    let failed = |error: io::Error| {
        StepError::transient(
            format!("cannot serve {}: {error}", directory.display()),
            "publish the `update` directory on a web server, and pass the directory's URL instead of its path",
        )
    };
    let (address, url_ip) = select_addresses(listen, || source_address(node).map_err(failed))?;
    let listener = TcpListener::bind(address).map_err(|error| match listen {
        Some(_) => listen_error(address, &error),
        None => failed(error),
    })?;
    let url = format!("http://{}", SocketAddr::new(url_ip, listener.local_addr().map_err(failed)?.port()));
    let options = Options {
        name: "image-server",
        timeout: TIMEOUT,
        max_body_bytes: 0,
        privileged: None,
        max_connections: MAX_CONNECTIONS,
        peers: BTreeSet::new(),
        tls: None,
    };
    files.push("SHA256SUMS".to_owned());
    let root = directory.to_owned();
    server::start(listener, options, move |request| handle(&request, &root, &files)).map_err(failed)?;
    Ok(url)
}

/// Returns the address that the image server listens on, and the IP address that nodes use in the download URL.
fn select_addresses(
    listen: Option<SocketAddr>,
    source_address: impl FnOnce() -> Result<IpAddr, StepError>,
) -> Result<(SocketAddr, IpAddr), StepError> {
    if let Some(address) = listen.filter(|address| !address.ip().is_unspecified()) {
        return Ok((address, address.ip()));
    }
    let ip = source_address()?;
    if ip.is_loopback() {
        return Err(StepError::permanent(
            "the nodes cannot download the image from this workstation: the workstation reaches the cluster through a forwarded port, which allows no connections in the other direction",
            "publish the `update` directory on a web server that the nodes can reach, and pass the directory's URL instead of its path",
        ));
    }
    Ok((listen.unwrap_or(SocketAddr::new(ip, 0)), ip))
}

/// Returns the local IP address that this workstation uses to reach `node`.
fn source_address(node: IpAddr) -> io::Result<IpAddr> {
    // Connecting a UDP socket sends no packet. It only makes the kernel choose the source address.
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.connect((node, 9))?;
    Ok(socket.local_addr()?.ip())
}

fn listen_error(address: SocketAddr, error: &io::Error) -> StepError {
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("stop the process that uses port {}, or pass another port to --listen", address.port())
        }
        io::ErrorKind::PermissionDenied => "pass a port above 1023 to --listen".to_owned(),
        _ => "pass one of this workstation's IP addresses to --listen, or pass 0.0.0.0:PORT to listen on all addresses".to_owned(),
    };
    StepError::permanent(format!("cannot listen on {address} to serve the image: {error}"), remedy)
}

/// Responds to `GET /NAME` with the file of that name, if it is listed in `files`.
///
/// Range requests are not supported, because nodes do not resume downloads.
fn handle(request: &Request, directory: &Path, files: &[String]) -> io::Result<Response> {
    // Serve only listed names, to prevent path traversal.
    match files.iter().find(|name| request.path.strip_prefix('/') == Some(name)) {
        Some(name) if request.method == Method::GET => File::open(directory.join(name)).map(Response::file),
        _ => Ok(Response::empty(StatusCode::NOT_FOUND)),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use host::download::download;
    use model::digest::sha256;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn only_listed_files_are_served() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = temporary.path().to_owned();
        let content = "x".repeat(3 << 20);
        std::fs::write(directory.join("a.raw"), &content).expect("write");
        std::fs::write(directory.join("other"), "secret").expect("write");
        let files = vec!["a.raw".to_owned(), "missing".to_owned()];
        let url =
            serve(&directory, files, LOCALHOST, Some((LOCALHOST, 0).into())).expect("the server starts");
        let to = directory.join("fetched/a.raw");
        download(&format!("{url}/a.raw"), &sha256(content.as_bytes()), &to, u64::MAX).expect("it is served");
        assert_eq!(std::fs::read_to_string(&to).expect("the file"), content);
        let to = directory.join("b");
        for path in ["other", "a.raw%2f..%2fother", "/a.raw", ""] {
            let error = download(&format!("{url}/{path}"), "", &to, u64::MAX).expect_err("it is not listed");
            assert!(error.cause.contains("404"), "{error}");
        }
        let error = download(&format!("{url}/a.raw"), "0", &to, u64::MAX).expect_err("another digest");
        assert!(!error.retry && !to.exists(), "{error}");
        let error =
            download(&format!("{url}/missing"), &sha256(b""), &to, u64::MAX).expect_err("no such file");
        assert!(error.retry && error.cause.contains("500") && !to.exists(), "{error}");
    }

    #[test]
    fn listen_selects_the_address_and_the_url() {
        let routed = IpAddr::from([192, 0, 2, 1]);
        for (listen, address, url_ip) in [
            (None, "192.0.2.1:0", "192.0.2.1"),
            (Some("0.0.0.0:8080"), "0.0.0.0:8080", "192.0.2.1"),
            (Some("192.0.2.7:8080"), "192.0.2.7:8080", "192.0.2.7"),
        ] {
            let listen = listen.map(|text| text.parse().expect("an address"));
            let selected = select_addresses(listen, || Ok(routed)).expect("addresses");
            assert_eq!(
                selected,
                (address.parse().expect("an address"), url_ip.parse().expect("an IP address"))
            );
        }
    }

    #[test]
    fn loopback_route_is_refused_without_an_explicit_ip_address() {
        for listen in [None, Some((Ipv4Addr::UNSPECIFIED, 0).into())] {
            let error = select_addresses(listen, || Ok(LOCALHOST)).expect_err("nodes cannot reach loopback");
            assert!(error.cause.contains("forwarded port"), "{error}");
        }
    }

    #[test]
    fn port_in_use_is_reported() {
        let listener = TcpListener::bind((LOCALHOST, 0)).expect("a port");
        let address = listener.local_addr().expect("an address");
        let error =
            serve(Path::new("."), Vec::new(), LOCALHOST, Some(address)).expect_err("the port is in use");
        assert!(error.cause.contains(&address.to_string()) && error.cause.contains("in use"), "{error}");
        assert!(!error.retry && error.remedy.contains("another port"), "{}", error.remedy);
    }
}
