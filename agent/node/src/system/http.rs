//! Serves a single HTTP request from an untrusted client, with limits on time and size.

use std::io;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use time::OffsetDateTime;

use model::pki;
use model::pki::{Leaf, Pair};

/// The maximum size of a request, including its headers.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// Reads one complete HTTP request and returns its body.
pub fn read_body(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    loop {
        let read = stream.read(&mut part)?;
        request.extend_from_slice(&part[..read]);
        if read == 0 || request.len() > MAX_REQUEST_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut headers = [httparse::EMPTY_HEADER; 32];
        let mut head = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(start) = head.parse(&request).map_err(io::Error::other)? else {
            continue;
        };
        let length = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
        let length = length.map_or("0", |header| std::str::from_utf8(header.value).unwrap_or_default());
        let end = start.saturating_add(length.parse().map_err(io::Error::other)?);
        if request.len() >= end {
            return Ok(request[start..end].to_vec());
        }
    }
}

/// Sends a `200 OK` response with `body` and `Connection: close`.
pub fn reply(stream: &mut impl Write, body: &str) -> io::Result<()> {
    write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
}

/// A TCP stream with one deadline for all reads and writes, so that a slow client cannot keep the connection open.
pub struct Until<'a> {
    pub stream: &'a TcpStream,
    pub end: Instant,
}

impl Until<'_> {
    fn left(&self) -> io::Result<Option<Duration>> {
        match self.end.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(io::ErrorKind::TimedOut.into()),
            left => Ok(Some(left)),
        }
    }
}

impl Read for Until<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.left()?)?;
        self.stream.read(buffer)
    }
}

impl Write for Until<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.left()?)?;
        self.stream.write(buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Returns a TLS server configuration with a certificate newly issued by `ca`. If `clients` holds a CA
/// certificate, clients must present a certificate signed by that CA.
pub fn server_config(
    ca: &Pair,
    clients: Option<&str>,
    leaf: &Leaf<'_>,
    now: OffsetDateTime,
) -> Result<ServerConfig, String> {
    let pair = pki::issue(ca, leaf, now).map_err(|e| e.to_string())?;
    let certificate =
        CertificateDer::from_pem_slice(pair.certificate.as_bytes()).map_err(|e| e.to_string())?;
    // The error may quote the key, so it is not passed on.
    let key = PrivateKeyDer::from_pem_slice(pair.key.expose().as_bytes())
        .map_err(|_| "cannot parse the generated private key".to_owned())?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = match clients {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(ca) => {
            let mut roots = RootCertStore::empty();
            let root = CertificateDer::from_pem_slice(ca.as_bytes()).map_err(|e| e.to_string())?;
            roots.add(root).map_err(|e| e.to_string())?;
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .build()
                .map_err(|e| e.to_string())?
        }
    };
    ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder.with_client_cert_verifier(verifier).with_single_cert(vec![certificate], key)
        })
        .map_err(|e| e.to_string())
}
