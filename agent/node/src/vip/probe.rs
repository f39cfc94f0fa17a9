//! Runs a health check against this node's API server or API server proxy (HAProxy or nginx).

use std::io;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::config::Check;
use super::health::{Outcome, Rules};
use host::api::read::Reader;
use host::kube::{Credentials, Kube, KubeError, Server};
use model::render::HEALTH_PATH;

/// The longest time by which a sleep or a timeout may overrun. A longer overrun means that this process was paused or
/// starved of CPU.
const MAX_WAKE_DELAY: Duration = Duration::from_millis(20);

/// The shortest socket timeout to use, because a timeout of 0 would disable the timeout.
const MIN_TIMEOUT: Duration = Duration::from_millis(1);

/// The pause between API server checks is the last response time multiplied by this factor, up to [`MAX_PAUSE`].
///
/// A slow server is checked less often because every check costs a linearizable etcd read.
const PAUSE_FACTOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(1);

pub struct Probe {
    rules: Rules,
    target: Target,
    pause: Duration,
    /// The number of consecutive checks that timed out.
    timeouts: u32,
}

enum Target {
    Proxy(SocketAddr),
    ApiServer(Box<Kube>),
}

impl Probe {
    pub fn new(check: Check, address: SocketAddr, rules: Rules, ca: &str) -> Result<Self, KubeError> {
        let target = match (check, address.ip()) {
            (Check::ApiServer, IpAddr::V4(ip)) => {
                let server = Server::at(ca, ip, address.port());
                Target::ApiServer(Box::new(Kube::new(
                    server,
                    Credentials::Anonymous,
                    rules.extended_timeout,
                )?))
            }
            _ => Target::Proxy(address),
        };
        Ok(Self { rules, target, pause: rules.interval, timeouts: 0 })
    }

    /// Sleeps for the current check interval, then runs one check.
    pub fn check(&mut self) -> Outcome {
        let begin = Instant::now();
        std::thread::sleep(self.pause);
        match &self.target {
            Target::Proxy(address) => proxy(*address, self.rules.timeout),
            Target::ApiServer(kube) => {
                let is_unhealthy = self.timeouts >= self.rules.max_timeouts();
                let timeout = if is_unhealthy { self.rules.extended_timeout } else { self.rules.timeout };
                let start = Instant::now();
                let outcome = api_server(kube, timeout);
                let took = start.elapsed();
                let late = start - begin > self.pause + MAX_WAKE_DELAY || took > timeout + MAX_WAKE_DELAY;
                if outcome != Outcome::TimedOut {
                    self.timeouts = 0;
                    // A refused connection puts no load on the server, so do not back off even if the check was slow.
                    let rest = if outcome == Outcome::Refused { Duration::ZERO } else { took * PAUSE_FACTOR };
                    self.pause = rest.clamp(self.rules.interval, MAX_PAUSE);
                    return outcome;
                }
                self.timeouts = self.timeouts.saturating_add(1);
                self.pause = self.rules.interval;
                if late { Outcome::Late } else { Outcome::TimedOut }
            }
        }
    }
}

/// Checks this node's API server proxy with an HTTP/1.0 request over loopback. The response is read only up to its
/// status code.
fn proxy(address: SocketAddr, timeout: Duration) -> Outcome {
    let start = Instant::now();
    let mut stream = None;
    let mut outcome = evaluate(request(&mut stream, address, timeout));
    if outcome == Outcome::TimedOut && start.elapsed() > timeout + MAX_WAKE_DELAY {
        // The proxy may have been paused together with this process, so wait once more. A healthy proxy needs only a
        // millisecond. Keep the wait short, so that a frozen proxy is still detected on a busy node where every check
        // is late.
        let (again, start) = (timeout / 6, Instant::now());
        outcome = evaluate(
            stream.as_mut().map_or_else(|| request(&mut None, address, again), |s| read_response(s, again)),
        );
        if outcome == Outcome::TimedOut && start.elapsed() > again * 2 {
            outcome = Outcome::Late;
        }
    }
    outcome
}

/// Sends a health check request to the API server proxy at `address`. Returns the first 12 bytes of the response, such
/// as `HTTP/1.0 200`.
///
/// The connection is stored in `stream`, so that the caller can keep waiting for the response after a timeout.
fn request(stream: &mut Option<TcpStream>, address: SocketAddr, timeout: Duration) -> io::Result<[u8; 12]> {
    let end = Instant::now() + timeout;
    let stream = stream.insert(TcpStream::connect_timeout(&address, timeout)?);
    let left = end.saturating_duration_since(Instant::now());
    stream.set_write_timeout(Some(left.max(MIN_TIMEOUT)))?;
    write!(stream, "GET {HEALTH_PATH} HTTP/1.0\r\n\r\n")?;
    read_response(stream, left)
}

fn read_response(stream: &mut TcpStream, timeout: Duration) -> io::Result<[u8; 12]> {
    // On a 250 Hz kernel, the timer wheel makes a socket timeout fire up to 36 ms late, which looks like CPU
    // starvation. poll(2) uses a high-resolution timer.
    let timeout = timeout.max(MIN_TIMEOUT);
    let poll_timeout = PollTimeout::try_from(timeout).map_err(io::Error::other)?;
    if poll(&mut [PollFd::new(stream.as_fd(), PollFlags::POLLIN)], poll_timeout)? == 0 {
        return Err(ErrorKind::TimedOut.into());
    }
    stream.set_read_timeout(Some(timeout))?;
    let mut response = [0; 12];
    stream.read_exact(&mut response)?;
    Ok(response)
}

fn evaluate(response: io::Result<[u8; 12]>) -> Outcome {
    match response {
        Ok(response) if &response[8..] == b" 200" => Outcome::Healthy,
        Ok(_) => Outcome::NotReady,
        Err(error) if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock) => {
            Outcome::TimedOut
        }
        Err(_) => Outcome::Refused,
    }
}

fn api_server(kube: &Kube, timeout: Duration) -> Outcome {
    match kube.within(timeout).check_ready() {
        Ok(()) => Outcome::Healthy,
        // A server that rejects anonymous requests has still responded with a certificate from the cluster CA.
        Err(KubeError::Status { status: 401 | 403, .. }) => Outcome::Healthy,
        Err(KubeError::Unreachable { timed_out: true, .. }) => Outcome::TimedOut,
        Err(KubeError::Unreachable { .. }) => Outcome::Refused,
        Err(_) => Outcome::NotReady,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Arc;

    use rustls::{ServerConnection, StreamOwned};
    use time::OffsetDateTime;

    use super::*;
    use host::server::tls::server_config;
    use model::pki::{Leaf, authority};

    /// Runs the checks back to back, because the end of one check determines when the next one starts.
    #[test]
    fn frozen_proxy_is_not_mistaken_for_a_busy_node() {
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let rules = Rules::of(Check::Proxy);
        let mut seen = Vec::new();
        // Retry until one trial runs without this process itself being delayed.
        for _ in 0..30 {
            let mut probe = Probe::new(Check::Proxy, frozen.local_addr().unwrap(), rules, "").unwrap();
            seen = (0..4).map(|_| probe.check()).collect();
            if !seen.contains(&Outcome::Late) {
                break;
            }
        }
        assert_eq!(seen, [Outcome::TimedOut; 4]);
    }

    /// Starts a server with slow TLS handshakes, as on an emulated or overloaded node.
    ///
    /// A handshake takes the full time even if its client has already disconnected.
    fn busy_server(handshake: Duration) -> (SocketAddr, String) {
        let ca = authority("kubernetes", OffsetDateTime::now_utc()).unwrap();
        let names = ["127.0.0.1".to_owned()];
        let life = time::Duration::days(1);
        let leaf =
            Leaf { common_name: "kube-apiserver", organization: None, names: &names, server: true, life };
        let config = Arc::new(server_config(&ca, None, &leaf, OffsetDateTime::now_utc()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                std::thread::sleep(handshake);
                let mut stream =
                    StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream.unwrap());
                while stream.read(&mut [0; 4096]).is_ok_and(|read| read > 0) {
                    let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
                }
            }
        });
        (address, ca.certificate.to_string())
    }

    #[test]
    fn slow_handshake_eventually_succeeds_and_the_connection_is_reused() {
        let rules = Rules::of(Check::ApiServer);
        let max_timeouts = rules.max_timeouts() as usize;
        let (address, ca) = busy_server(Duration::from_millis(2500));
        let mut probe = Probe::new(Check::ApiServer, address, rules, &ca).unwrap();
        let seen: Vec<Outcome> = (0..max_timeouts + 2).map(|_| probe.check()).collect();
        // On a busy host this process may itself be delayed, so a timeout can also be `Late`.
        let is_timeout = |outcome: &Outcome| matches!(outcome, Outcome::TimedOut | Outcome::Late);
        assert!(seen[..max_timeouts].iter().all(is_timeout), "{seen:?}");
        // The last check has the 2 s timeout again, too short for a handshake, so it must have reused the connection.
        assert_eq!(seen[max_timeouts..], [Outcome::Healthy; 2]);
    }

    #[test]
    fn pause_grows_for_a_slow_api_server_and_resets_on_refusal() {
        let (address, ca) = busy_server(Duration::from_millis(100));
        let rules = Rules::of(Check::ApiServer);
        let mut probe = Probe::new(Check::ApiServer, address, rules, &ca).unwrap();
        assert_eq!(probe.check(), Outcome::Healthy);
        assert_eq!(probe.pause, MAX_PAUSE);
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut probe = Probe::new(Check::ApiServer, closed, rules, &ca).unwrap();
        probe.pause = Duration::from_millis(600);
        assert_eq!(probe.check(), Outcome::Refused);
        assert_eq!(probe.pause, rules.interval);
    }
}
