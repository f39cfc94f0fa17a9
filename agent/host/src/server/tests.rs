//! Tests the server through its sockets, on the loopback interface.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};
use time::OffsetDateTime;

use super::tls::{TlsError, server_config};
use super::{Options, Request, Response, start};
use crate::kube::{Credentials, Kube, Server};
use model::pki::{Leaf, authority};

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
const CLIENT_TIMEOUT: Duration = Duration::from_secs(20);
/// Much more than the kernel's socket buffers hold.
const FILE_BYTES: u64 = 128 << 20;

fn options() -> Options {
    Options {
        name: "test",
        timeout: CLIENT_TIMEOUT * 3,
        max_body_bytes: 16,
        privileged: None,
        max_connections: 4,
        peers: BTreeSet::new(),
        tls: None,
    }
}

fn serve(
    options: Options,
    handler: impl Fn(Request) -> io::Result<Response> + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("an address");
    start(listener, options, handler).expect("the server starts");
    address
}

fn ok(_: Request) -> io::Result<Response> {
    Ok(Response::ok("ok"))
}

fn send(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(CLIENT_TIMEOUT)).expect("a timeout");
    // The server may close the connection first.
    let _ = stream.write_all(request.as_bytes());
    stream
}

/// Reads until the server closes the connection.
fn receive(mut stream: &TcpStream) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = stream.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset, "{error}");
    }
    String::from_utf8(bytes).expect("text")
}

#[track_caller]
fn assert_response(stream: &TcpStream, status: u16, body: &str) {
    let response = receive(stream);
    let (head, found) = response.split_once("\r\n\r\n").expect("a response");
    assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{head}");
    assert!(head.contains(&format!("content-length: {}", body.len())), "{head}");
    assert_eq!(found, body);
}

/// A sparse file of [`FILE_BYTES`].
struct LargeFile(tempfile::NamedTempFile);

impl LargeFile {
    fn new() -> Self {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(FILE_BYTES).expect("a sparse file");
        Self(file)
    }

    fn serve(&self, options: Options) -> SocketAddr {
        let path = self.0.path().to_owned();
        serve(options, move |_| File::open(&path).map(Response::file))
    }
}

/// Requests a [`LargeFile`], and reads the response up to its body.
fn start_download(address: SocketAddr) -> TcpStream {
    let mut stream = send(address, GET);
    let (mut head, mut byte) = (String::new(), [0]);
    while !head.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte).expect("a response");
        head.push(byte[0].into());
    }
    assert!(head.contains(&format!("content-length: {FILE_BYTES}")), "{head}");
    stream.peek(&mut byte).expect("a body");
    stream
}

fn count_bytes(mut stream: impl Read) -> u64 {
    io::copy(&mut stream, &mut io::sink()).expect("the body is read")
}

#[test]
fn handler_receives_the_whole_request() {
    let address = serve(options(), |Request { method, path, body, client, .. }| {
        Ok(Response::ok(format!("{method} {path} {} {client}", String::from_utf8_lossy(&body))))
    });
    let mut stream = send(address, "POST /a/%2e?b HTTP/1.1\r\nContent-Length: 4\r\n\r\nbo");
    sleep(Duration::from_millis(50));
    stream.write_all(b"dy").expect("the rest is sent");
    stream.shutdown(Shutdown::Write).expect("a half-closed connection");
    assert_response(&stream, 200, &format!("POST /a/%2e body {}", stream.local_addr().expect("an address")));
}

#[test]
fn bad_requests_do_not_reach_the_handler() {
    let address = serve(options(), ok);
    let post = |size| format!("POST / HTTP/1.1\r\nContent-Length: {size}\r\n\r\n{}", "x".repeat(size));
    assert_response(&send(address, &post(16)), 200, "ok");
    let chunks = "9\r\n123456789\r\n".repeat(2);
    for (request, status) in [
        (post(17), 413),
        (format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n"), 413),
        (format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "x".repeat(8 << 10)), 431),
        ("not HTTP\r\n\r\n".to_owned(), 400),
    ] {
        assert_response(&send(address, &request), status, "");
    }
    let truncated = send(address, "POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\nbo");
    truncated.shutdown(Shutdown::Write).expect("a half-closed connection");
    assert_response(&truncated, 400, "");
}

#[test]
fn failed_handler_returns_an_empty_500() {
    let address = serve(options(), |request| match request.path.as_str() {
        "/error" => Err(io::Error::other("secret")),
        "/directory" => File::open("/").map(Response::file),
        _ => panic!("this handler panics on purpose"),
    });
    for path in ["/panic", "/error", "/directory"] {
        assert_response(&send(address, &format!("GET {path} HTTP/1.1\r\n\r\n")), 500, "");
    }
}

#[test]
fn slow_request_does_not_extend_the_deadline() {
    let address = serve(Options { timeout: SHORT_TIMEOUT, ..options() }, ok);
    let start = Instant::now();
    let mut stream = send(address, "GET /");
    while stream.write_all(b"x").is_ok() {
        assert!(start.elapsed() < CLIENT_TIMEOUT, "the connection is still open");
        sleep(Duration::from_millis(100));
    }
    assert!(start.elapsed() >= SHORT_TIMEOUT);
}

#[test]
fn blocked_handlers_are_bounded_and_their_connections_time_out() {
    let (gate, calls) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
    let closed = gate.write().expect("the lock");
    let address = serve(Options { timeout: SHORT_TIMEOUT, max_connections: 2, ..options() }, {
        let (gate, calls) = (Arc::clone(&gate), Arc::clone(&calls));
        move |request| {
            calls.fetch_add(1, SeqCst);
            drop(gate.read());
            ok(request)
        }
    });
    for _ in 0..2 {
        for stream in [send(address, GET), send(address, GET)] {
            assert_eq!(receive(&stream), "");
        }
        assert_eq!(calls.load(SeqCst), 2);
    }
    drop(closed);
    assert_response(&send(address, GET), 200, "ok");
    assert_eq!(calls.load(SeqCst), 3, "a handler ran for a closed connection");
}

#[test]
fn connections_over_the_limit_do_not_close_a_peer() {
    let peer_ip = Ipv4Addr::new(127, 0, 0, 2);
    let address = serve(Options { peers: [peer_ip.into()].into(), ..options() }, ok);
    let peer = socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).expect("a socket");
    let at = |ip, port| SockaddrIn::from(SocketAddrV4::new(ip, port));
    bind(peer.as_raw_fd(), &at(peer_ip, 0)).expect("the peer's address");
    connect(peer.as_raw_fd(), &at(Ipv4Addr::LOCALHOST, address.port())).expect("a connection");
    let mut peer = TcpStream::from(peer);
    let others: Vec<TcpStream> = (0..20).map(|_| send(address, "")).collect();
    // The peer and the three newest connections remain.
    others[..17].iter().for_each(|stream| assert_eq!(receive(stream), ""));
    peer.write_all(GET.as_bytes()).expect("the request is sent");
    assert_response(&peer, 200, "ok");
    (&others[17]).write_all(GET.as_bytes()).expect("the request is sent");
    assert_response(&others[17], 200, "ok");
}

#[test]
fn download_times_out_only_if_it_stalls() {
    let file = LargeFile::new();
    let address = file.serve(Options { timeout: SHORT_TIMEOUT, ..options() });
    let (stalled, slow) = (start_download(address), start_download(address));
    for _ in 0..16 {
        sleep(SHORT_TIMEOUT / 8);
        assert_eq!(count_bytes((&slow).take(FILE_BYTES / 16)), FILE_BYTES / 16);
    }
    assert!(count_bytes(&stalled) < FILE_BYTES);
}

#[test]
fn connection_over_the_limit_does_not_abort_a_download() {
    let file = LargeFile::new();
    let address = file.serve(Options { max_connections: 1, ..options() });
    let download = start_download(address);
    assert_eq!(receive(&send(address, GET)), "");
    assert_eq!(count_bytes(&download), FILE_BYTES);
}

#[test]
fn truncated_file_closes_the_connection_early() {
    let file = LargeFile::new();
    let download = start_download(file.serve(options()));
    File::create(&file.0).expect("the file is truncated");
    assert!(count_bytes(&download) < FILE_BYTES);
}

#[test]
fn tls_configuration_is_chosen_for_each_connection() {
    let now = OffsetDateTime::now_utc();
    let authorities = [(); 2].map(|()| authority("kubernetes", now).expect("a CA"));
    let names = ["127.0.0.1".to_owned()];
    let life = time::Duration::days(1);
    let leaf = Leaf { common_name: "cp1", organization: None, names: &names, server: true, life };
    let [first, second] = authorities
        .each_ref()
        .map(|ca| Arc::new(server_config(ca, None, &leaf, now).expect("a configuration")));
    let (configs, calls) = ([Some(first), None, Some(second)], AtomicUsize::new(0));
    let tls = move || configs[calls.fetch_add(1, SeqCst)].clone().ok_or(TlsError::PrivateKey);
    let address = serve(Options { tls: Some(Box::new(tls)), ..options() }, ok);
    let responses = [0, 0, 1].map(|index| {
        let server = Server { ca: authorities[index].certificate.to_string(), address, name: None };
        Kube::new(server, Credentials::Anonymous, CLIENT_TIMEOUT).expect("a client").get("/").ok()
    });
    assert_eq!(responses.each_ref().map(Option::as_deref), [Some("ok"), None, Some("ok")]);
}

#[test]
fn server_recovers_from_exhausted_file_descriptors() {
    // The limit applies to the whole process, so the test runs in a child process.
    const CHILD: &str = "KINDLING_TEST_EXHAUSTS_FILES";
    if std::env::var_os(CHILD).is_none() {
        let mut child = std::process::Command::new(std::env::current_exe().expect("this binary"));
        let output =
            child.arg("exhausted_file_descriptors").env(CHILD, "").output().expect("the child starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("1 passed"), "{text}");
        return;
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("an address");
    let client = socket(AddressFamily::Inet, SockType::Stream, SockFlag::empty(), None).expect("a socket");
    start(listener, options(), ok).expect("the server starts");
    setrlimit(Resource::RLIMIT_NOFILE, 64, 64).expect("a lower limit");
    let mut files: Vec<File> = Vec::new();
    // A concurrent `accept` briefly reserves a descriptor, so one pass may leave it free.
    for _ in 0..3 {
        files.extend(std::iter::from_fn(|| File::open("/dev/null").ok()));
        sleep(Duration::from_millis(50));
    }
    let server = SockaddrIn::from(SocketAddrV4::new(Ipv4Addr::LOCALHOST, address.port()));
    connect(client.as_raw_fd(), &server).expect("a connection");
    let mut client = TcpStream::from(client);
    client.write_all(GET.as_bytes()).expect("the request is sent");
    client.set_read_timeout(Some(Duration::from_millis(500))).expect("a timeout");
    assert_eq!(client.peek(&mut [0]).expect_err("accept fails").kind(), io::ErrorKind::WouldBlock);
    drop(files);
    client.set_read_timeout(Some(CLIENT_TIMEOUT)).expect("a timeout");
    assert_response(&client, 200, "ok");
}
