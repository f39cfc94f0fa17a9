//! Runs the peer server, a small HTTPS server that tells other nodes whether this node has evidence of an existing
//! cluster. The server also casts this node's vote when the nodes decide whether to bootstrap a new cluster.
//!
//! The server runs on control plane nodes and external etcd nodes for as long as the agent runs. [`model::formation`]
//! defines the protocol.
//!
//! Just after all nodes are powered on, no API server responds, even if a cluster exists. An unreachable API server
//! therefore does not prove that there is no cluster. The nodes query each other's peer servers instead. A peer server
//! responds within a second after the agent starts.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ServerConfig;
use time::OffsetDateTime;

use host::api::formation;
use host::linux::Linux;
use host::server::tls::{TlsError, server_config};
use host::server::{self, Options, Request, Response, StatusCode};
use model::formation::{Answer, Question};
use model::paths::{ETCD_WAL, KUBEADM_TRACES, VOTES};
use model::pki::{Leaf, Pair};
use model::ports::WAITING_ROOM as PORT;
use model::role::types::{Certificate, DnsName};
use model::role::{NodeSpec, Role};

/// The time limit for a connection, from accepting it to the end of the response.
const TIMEOUT: Duration = formation::TIMEOUT;
/// The maximum number of concurrent connections. At the limit, the server closes the oldest connection to accept a new
/// connection. The server first closes connections from unknown addresses, and only then connections from the nodes
/// that may bootstrap the cluster.
const MAX_CONNECTIONS: usize = 64;
const MAX_BODY_BYTES: usize = 56 << 10;
/// The server reissues its TLS certificate if the current time differs from the certificate's issue time by this much
/// or more. Such a difference can mean that the clock was corrected, and the certificate may be invalid at the new
/// time.
const MAX_CLOCK_CHANGE: time::Duration = time::Duration::minutes(10);

/// Starts the peer server, which other nodes query before they bootstrap a cluster. The server runs in background
/// threads until the process exits. Does nothing on workers and load balancers.
///
/// `root` is the directory that the server treats as `/` when it reads and writes files.
pub fn open(spec: &NodeSpec, root: &Path) -> io::Result<()> {
    let (authority, clients, traces, joins, peers): (_, _, _, _, Vec<Ipv4Addr>) = match &spec.role {
        Role::ControlPlane(role) => {
            (spec.authority(role), &role.pki.etcd_ca, KUBEADM_TRACES, role.joins, role.peers.clone())
        }
        Role::Etcd(role) => {
            (role.authority(), &role.ca, &[ETCD_WAL][..], false, role.members.values().copied().collect())
        }
        Role::Worker(_) | Role::LoadBalancer(_) => return Ok(()),
    };
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
    let below = |path: &str| root.join(path.trim_start_matches('/'));
    let server = PeerServer {
        authority,
        clients: clients.clone(),
        name: spec.name.clone(),
        address: spec.address(),
        traces: traces.iter().copied().map(below).collect(),
        joins,
        votes: Mutex::new(below(VOTES)),
        may_form: peers.into_iter().chain([spec.address()]).collect(),
        tls: Mutex::default(),
    };
    Arc::new(server).start(listener)
}

/// The peer server's state, shared by all connections.
struct PeerServer {
    authority: Pair,
    /// The etcd CA certificate, used to verify client certificates. Each node issues its own client certificate with
    /// the etcd CA key, so only nodes that have the CA key can query this server.
    clients: Certificate,
    name: DnsName,
    address: Ipv4Addr,
    /// Paths that exist only if this node has been part of a cluster.
    traces: Vec<PathBuf>,
    /// Whether the cluster was already running when this node's seed was rendered.
    joins: bool,
    /// The path of the file that stores this node's Paxos promise and vote on bootstrapping a cluster. The mutex
    /// ensures that only one request at a time uses the file.
    votes: Mutex<PathBuf>,
    /// The addresses of the nodes that may bootstrap the cluster, including this node.
    may_form: BTreeSet<Ipv4Addr>,
    /// The time at which the server certificate was issued, and the cached TLS configuration that contains the
    /// certificate.
    tls: Mutex<Option<(OffsetDateTime, Arc<ServerConfig>)>>,
}

impl PeerServer {
    fn start(self: Arc<Self>, listener: TcpListener) -> io::Result<()> {
        // Issue the first certificate now, so that the caller can report a failure.
        self.tls(OffsetDateTime::now_utc()).map_err(io::Error::other)?;
        let issuer = Arc::clone(&self);
        let options = Options {
            name: "peer-server",
            timeout: TIMEOUT,
            max_body_bytes: MAX_BODY_BYTES,
            privileged: None,
            max_connections: MAX_CONNECTIONS,
            peers: self.may_form.iter().copied().map(IpAddr::V4).collect(),
            tls: Some(Box::new(move || issuer.tls(OffsetDateTime::now_utc()))),
        };
        server::start(listener, options, move |request| self.handle(&request))
    }

    /// Returns a TLS configuration whose certificate is valid at `now`. The server starts before the node's clock is
    /// set, so the certificate may need to be reissued.
    fn tls(&self, now: OffsetDateTime) -> Result<Arc<ServerConfig>, TlsError> {
        let mut tls = self.tls.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((issued, config)) = &*tls
            && (now - *issued).abs() < MAX_CLOCK_CHANGE
        {
            return Ok(Arc::clone(config));
        }
        let names = [self.address.to_string()];
        let life = time::Duration::days(1);
        let common_name = self.name.as_str();
        let leaf = Leaf { common_name, organization: None, names: &names, server: true, life };
        let config = Arc::new(server_config(&self.authority, Some(&*self.clients), &leaf, now)?);
        *tls = Some((now, Arc::clone(&config)));
        Ok(config)
    }

    /// Handles a request from a node that is deciding whether to bootstrap a cluster. The request asks for this node's
    /// current state, for a Paxos promise, or for a Paxos vote.
    ///
    /// The requesting node treats any HTTP error status as "no valid response" ([`formation::Heard::Mute`]). An error
    /// therefore never counts as a vote, or as proof that this node has no cluster data.
    fn handle(&self, request: &Request) -> io::Result<Response> {
        match serde_json::from_slice(&request.body) {
            Ok(question) => self.vote(&question).map(Response::ok),
            Err(_) => Ok(Response::empty(StatusCode::BAD_REQUEST)),
        }
    }

    /// Whether this node's seed or disk shows that a cluster exists. If the disk cannot be read, returns an error,
    /// because `false` would tell the other nodes that the disk has no cluster data.
    fn has_cluster(&self) -> io::Result<bool> {
        if self.joins {
            return Ok(true);
        }
        for path in &self.traces {
            if path.try_exists()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn vote(&self, question: &Question) -> io::Result<String> {
        let votes = self.votes.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = Answer {
            name: self.name.clone(),
            may_form: self.may_form.clone(),
            has_cluster: self.has_cluster()?,
            voter: formation::hear(&Linux::default(), &votes, question)?,
        };
        Ok(serde_json::to_string(&answer)?)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpStream};
    use std::sync::LazyLock;

    use std::time::Instant;

    use super::*;
    use host::Host;
    use host::api::admin_client::client_certificate;
    use host::api::formation::{Heard, ask};
    use host::kube::Credentials;
    use model::formation::{Ballot, Voter};
    use model::pki;

    static AUTHORITY: LazyLock<Pair> = LazyLock::new(|| {
        pki::authority("kubernetes", OffsetDateTime::now_utc()).expect("the CA should be generated")
    });
    static PEER: LazyLock<Credentials> = LazyLock::new(|| {
        client_certificate(&Linux::default(), &AUTHORITY, "cp1", None)
            .expect("the certificate should be issued")
    });

    fn start_server(traces: Vec<PathBuf>) -> (Arc<PeerServer>, SocketAddr) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let server = Arc::new(PeerServer {
            authority: AUTHORITY.clone(),
            clients: AUTHORITY.certificate.clone(),
            name: "cp2".parse().expect("the name should be valid"),
            address: Ipv4Addr::LOCALHOST,
            traces,
            joins: false,
            votes: Mutex::new(directory.path().join("votes.json")),
            may_form: BTreeSet::new(),
            tls: Mutex::default(),
        });
        // Like the agent, create the client certificate before serving.
        LazyLock::force(&PEER);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port should be free");
        let address = listener.local_addr().expect("the listener should have an address");
        Arc::clone(&server).start(listener).expect("the server should start");
        (server, address)
    }

    /// Queries the server as a peer does, with retries if no response arrives in time.
    fn answer(address: SocketAddr, question: &Question) -> Option<Answer> {
        (0..3).find_map(|_| match ask(&Linux::default(), &AUTHORITY.certificate, &PEER, address, question) {
            Ok(Heard::Answer(answer)) => Some(*answer),
            Ok(Heard::Mute) => None,
            other => panic!("expected a response or an open port: {other:?}"),
        })
    }

    fn idle(address: SocketAddr) -> TcpStream {
        let stream = TcpStream::connect(address).expect("the server should accept the connection");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("the read timeout should be set");
        stream
    }

    /// Waits until the server closes this connection, and returns how long that took.
    fn ended(mut stream: &TcpStream) -> Duration {
        let start = Instant::now();
        while stream.read(&mut [0; 64]).is_ok_and(|read| read > 0) {}
        start.elapsed()
    }

    #[test]
    fn idle_and_slow_clients_do_not_block_peers() {
        let (_, address) = start_server(Vec::new());
        let start = Instant::now();
        let silent: Vec<TcpStream> = (0..60).map(|_| idle(address)).collect();
        let mut dripping = idle(address);
        let drip = std::thread::spawn(move || {
            // The header of a 512-byte TLS record.
            for byte in [22, 3, 1, 2, 0].into_iter().chain(std::iter::repeat(1)) {
                if dripping.write_all(&[byte]).is_err() {
                    return start.elapsed();
                }
                std::thread::sleep(Duration::from_millis(1500));
            }
            unreachable!("the byte sequence is infinite")
        });
        for n in 0..20 {
            assert!(answer(address, &Question::State).is_some(), "question {n}");
        }
        let dripped = drip.join().expect("the slow client should not panic");
        assert!(dripped < TIMEOUT * 4, "the slow client stayed for {dripped:?}");
        silent.iter().for_each(|stream| _ = ended(stream));
        assert!(start.elapsed() < TIMEOUT * 4, "idle clients stayed for {:?}", start.elapsed());
    }

    #[test]
    fn connection_over_the_limit_closes_the_oldest() {
        let (_, address) = start_server(Vec::new());
        let silent: Vec<TcpStream> = (0..3 * MAX_CONNECTIONS).map(|_| idle(address)).collect();
        assert!(answer(address, &Question::State).is_some());
        assert!(ended(&silent[0]) < TIMEOUT / 2, "the oldest connection was not closed immediately");
        let open = silent.iter().filter(|stream| {
            stream.set_nonblocking(true).expect("the socket should become non-blocking");
            stream.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        });
        assert!(open.count() <= MAX_CONNECTIONS);
    }

    #[test]
    fn non_tls_connection_is_closed_immediately() {
        let (_, address) = start_server(Vec::new());
        let mut client = idle(address);
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("the request should be sent");
        assert!(ended(&client) < TIMEOUT, "the connection stayed open until the timeout");
    }

    #[test]
    fn client_without_a_peer_certificate_is_rejected() {
        let (server, address) = start_server(Vec::new());
        let other =
            pki::authority("kubernetes", OffsetDateTime::now_utc()).expect("the CA should be generated");
        let foreign = client_certificate(&Linux::default(), &other, "cp1", None)
            .expect("the certificate should be issued");
        for credentials in [Credentials::Anonymous, foreign] {
            let heard =
                ask(&Linux::default(), &AUTHORITY.certificate, &credentials, address, &Question::State);
            assert_eq!(heard.expect("the server should be trusted"), Heard::Mute);
        }
        assert!(!server.votes.lock().expect("the mutex should not be poisoned").exists());
    }

    #[test]
    fn promise_is_persisted_to_disk() {
        let (server, address) = start_server(Vec::new());
        let ballot = Ballot { round: 1, by: Ipv4Addr::LOCALHOST };
        let promised = answer(address, &Question::Promise(ballot)).expect("the server should respond");
        assert!(!promised.has_cluster && promised.voter.promised == Some(ballot), "{promised:?}");
        let file = server.votes.lock().expect("the mutex should not be poisoned").clone();
        let stored: Voter =
            serde_json::from_slice(&std::fs::read(&file).expect("the vote file should exist"))
                .expect("the vote file should be JSON");
        assert_eq!(stored, promised.voter);
        // A corrupt vote file must not be treated as "no votes".
        std::fs::write(&file, "{").expect("the vote file should be writable");
        assert_eq!(answer(address, &Question::State), None);
        std::fs::remove_dir_all(file.parent().expect("the file should have a parent"))
            .expect("the directory should be removed");
    }

    #[test]
    fn disk_with_cluster_files_reports_a_cluster() {
        let (_, address) = start_server(vec!["/nowhere".into(), "/".into()]);
        assert!(answer(address, &Question::State).expect("the server should respond").has_cluster);
    }

    #[test]
    fn unreadable_disk_is_not_reported_as_fresh() {
        // An overlong file name causes an error for every user, including root.
        let (_, address) = start_server(vec![Path::new("/").join("x".repeat(300))]);
        assert_eq!(answer(address, &Question::State), None);
        assert!(Linux::default().accepts(address, TIMEOUT), "the server stopped listening");
    }

    #[test]
    fn certificate_is_reissued_after_a_clock_change() {
        let (server, _) = start_server(Vec::new());
        let now = OffsetDateTime::now_utc();
        let first = server.tls(now).expect("the TLS configuration should build");
        assert!(Arc::ptr_eq(
            &first,
            &server.tls(now + time::Duration::minutes(1)).expect("the TLS configuration should build")
        ));
        assert!(!Arc::ptr_eq(
            &first,
            &server.tls(now - time::Duration::hours(2)).expect("the TLS configuration should build")
        ));
    }
}
