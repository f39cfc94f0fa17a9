//! Sends messages to a syslog server over UDP (RFC 5426), TCP (RFC 6587) or TLS (RFC 5425).

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use host::Host;
use model::role::types::{SyslogUrl, Transport};

const TIMEOUT: Duration = Duration::from_secs(20);
/// rsyslog's default limit. Longer messages are truncated.
const MAX_MESSAGE_BYTES: usize = 8096;

pub enum Connection {
    Datagrams(UdpSocket),
    Stream { socket: TcpStream, writer: Box<dyn Write> },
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
        let plain = socket.try_clone()?;
        let writer: Box<dyn Write> = match transport {
            Transport::Tls => Box::new(StreamOwned::new(tls(name).map_err(io::Error::other)?, plain)),
            _ => Box::new(plain),
        };
        Ok(Self::Stream { socket, writer })
    }

    pub fn send(&mut self, message: &str) -> io::Result<()> {
        let end = (0..=MAX_MESSAGE_BYTES).rfind(|end| message.is_char_boundary(*end)).unwrap_or(0);
        let message = &message[..end];
        match self {
            Self::Datagrams(socket) => socket.send(message.as_bytes()).map(drop),
            Self::Stream { writer, .. } => writer
                .write_all(format!("{} {message}", message.len()).as_bytes())
                .and_then(|()| writer.flush()),
        }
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
