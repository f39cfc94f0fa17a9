//! Sends messages to a syslog server over UDP (RFC 5426), TCP (RFC 6587) or TLS (RFC 5425).

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{setsockopt, sockopt};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use host::Host;
use model::role::types::{SyslogUrl, Transport};

const TIMEOUT: Duration = Duration::from_secs(20);
/// rsyslog's default limit. Longer messages are truncated.
const MAX_MESSAGE_BYTES: usize = 8096;

pub enum Connection {
    Datagrams(UdpSocket),
    /// `sent` counts the bytes of all messages, without the overhead of TLS.
    Stream {
        socket: TcpStream,
        writer: Box<dyn Write>,
        sent: u64,
    },
}

impl Connection {
    pub fn open(host: &dyn Host, url: &SyslogUrl) -> io::Result<Self> {
        let name = url.host.to_string();
        let addresses = host.resolve(&name)?.into_iter().map(|address| SocketAddr::from((address, url.port)));
        let attempts = addresses.map(|address| Self::open_at(address, url.transport, &name));
        let mut result = Err(io::Error::other("the name has no IPv4 address"));
        for attempt in attempts {
            result = attempt;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    fn open_at(address: SocketAddr, transport: Transport, name: &str) -> io::Result<Self> {
        if transport == Transport::Udp {
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
            return socket.connect(address).map(|()| Self::Datagrams(socket));
        }
        let socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        // Without this, Linux retransmits to a server that has vanished for 15 minutes before it reports an error.
        setsockopt(&socket, sockopt::TcpUserTimeout, &(TIMEOUT.as_millis() as u32))?;
        let plain = socket.try_clone()?;
        let writer: Box<dyn Write> = match transport {
            Transport::Tls => Box::new(StreamOwned::new(tls(name).map_err(io::Error::other)?, plain)),
            _ => Box::new(plain),
        };
        Ok(Self::Stream { socket, writer, sent: 0 })
    }

    pub fn send(&mut self, message: &str) -> io::Result<()> {
        let end = (0..=MAX_MESSAGE_BYTES).rfind(|end| message.is_char_boundary(*end)).unwrap_or(0);
        let message = &message[..end];
        match self {
            Self::Datagrams(socket) => socket.send(message.as_bytes()).map(drop),
            Self::Stream { writer, sent, .. } => {
                let frame = format!("{} {message}", message.len());
                *sent += frame.len() as u64;
                writer.write_all(frame.as_bytes()).and_then(|()| writer.flush())
            }
        }
    }

    /// The position after the last message, for [`Self::has_delivered`].
    pub fn position(&self) -> u64 {
        match self {
            Self::Datagrams(_) => 0,
            Self::Stream { sent, .. } => *sent,
        }
    }

    /// Whether the server's host has acknowledged all messages up to `position`. UDP has no acknowledgements.
    pub fn has_delivered(&self, position: u64) -> io::Result<bool> {
        let Self::Stream { socket, sent, .. } = self else { return Ok(true) };
        let mut unacknowledged: libc::c_int = 0;
        // SAFETY: SIOCOUTQ, which equals TIOCOUTQ, writes one int (tcp(7)).
        Errno::result(unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut unacknowledged) })?;
        Ok(u64::from(unacknowledged.unsigned_abs()) <= sent - position)
    }

    /// Fails if the server's host has rejected an earlier message. The first write to a closed connection succeeds.
    pub fn check(&self) -> io::Result<()> {
        let error = match self {
            Self::Datagrams(socket) => socket.take_error(),
            Self::Stream { socket, .. } => socket.take_error(),
        };
        error?.map_or(Ok(()), Err)
    }
}

fn tls(name: &str) -> Result<ClientConnection, Box<dyn std::error::Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(ClientConnection::new(Arc::new(config), name.to_owned().try_into()?)?)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn messages_in_the_send_queue_are_not_delivered() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        setsockopt(&listener, sockopt::RcvBuf, &1024).unwrap();
        let mut connection = Connection::open_at(listener.local_addr().unwrap(), Transport::Tcp, "").unwrap();
        connection.send("first").unwrap();
        let first = connection.position();
        (0..3).for_each(|_| connection.send(&"x".repeat(4000)).unwrap());
        let last = connection.position();
        let is_delivered_soon = |position| {
            (0..500).any(|_| {
                std::thread::sleep(Duration::from_millis(10));
                connection.has_delivered(position).unwrap()
            })
        };
        assert!(is_delivered_soon(first));
        assert!(connection.check().is_ok() && !connection.has_delivered(last).unwrap());
        listener.accept().unwrap().0.read_exact(&mut vec![0; last as usize]).unwrap();
        assert!(is_delivered_soon(last));
    }
}
