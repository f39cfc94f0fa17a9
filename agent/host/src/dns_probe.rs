//! Finds out which DNS servers respond.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use simple_dns::{CLASS, Name, Packet, Question, TYPE};

/// The query is repeated at this interval, so that a lost packet does not count.
const RESEND_INTERVAL: Duration = Duration::from_millis(200);

/// Waits for a probe that runs in the background, and returns whether the server has responded.
pub type Pending = Box<dyn FnOnce() -> io::Result<bool>>;

/// Starts to probe `server`. Any reply counts, even an error.
pub fn start(server: SocketAddr, timeout: Duration) -> Pending {
    let thread = thread::Builder::new().spawn(move || responds(server, timeout));
    Box::new(move || thread?.join().map_err(|_| io::Error::other("the probe has panicked"))?)
}

fn responds(server: SocketAddr, timeout: Duration) -> io::Result<bool> {
    // The query asks for no recursion, so a server in an air gap replies at once.
    let mut query = Packet::new_query(std::process::id() as u16);
    let name = Name::new_unchecked("localhost");
    query.questions.push(Question::new(name, TYPE::A.into(), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().map_err(io::Error::other)?;
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)),
    }?;
    // This fails if there is no route.
    if socket.connect(server).is_err() {
        return Ok(false);
    }
    let deadline = Instant::now() + timeout;
    while let Some(left) = deadline.checked_duration_since(Instant::now()).filter(|it| !it.is_zero()) {
        let (sent, wait) = (Instant::now(), left.min(RESEND_INTERVAL));
        socket.set_read_timeout(Some(wait))?;
        if socket.send(&query).and_then(|_| socket.recv(&mut [0; 512])).is_ok() {
            return Ok(true);
        }
        // A server that is restarting refuses the query without delay.
        thread::sleep(wait.saturating_sub(sent.elapsed()));
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use simple_dns::RCODE;

    use super::*;

    fn server() -> (UdpSocket, SocketAddr) {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[test]
    fn refusal_after_a_lost_packet_counts_as_a_response() {
        let (socket, address) = server();
        let probe = start(address, Duration::from_secs(30));
        let mut bytes = [0; 512];
        socket.recv(&mut bytes).unwrap();
        let (length, client) = socket.recv_from(&mut bytes).unwrap();
        let mut reply = Packet::parse(&bytes[..length]).unwrap().into_reply();
        *reply.rcode_mut() = RCODE::Refused;
        socket.send_to(&reply.build_bytes_vec().unwrap(), client).unwrap();
        assert!(probe().unwrap());
    }

    #[test]
    fn silent_servers_are_probed_concurrently() {
        let (servers, started) = ([(); 10].map(|()| server()), Instant::now());
        let probes = servers.each_ref().map(|(_, address)| start(*address, Duration::from_millis(500)));
        assert_eq!(probes.map(|probe| probe().unwrap()), [false; 10]);
        assert!(started.elapsed() < Duration::from_secs(4));
    }
}
