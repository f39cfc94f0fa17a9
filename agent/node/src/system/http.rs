//! One request of a stranger, bounded in time and in size.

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

/// The most bytes of a request.
const LONGEST: usize = 64 << 10;

/// Reads one HTTP request up to its end, and returns its body.
pub fn read_body(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    loop {
        let read = stream.read(&mut part)?;
        request.extend_from_slice(&part[..read]);
        if read == 0 || request.len() > LONGEST {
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

/// Answers with this text, after which the connection ends.
pub fn reply(stream: &mut impl Write, body: &str) -> io::Result<()> {
    write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
}

/// A connection with one end for all that is read and written, however slowly.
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

/// The TLS settings of a server with a certificate of `ca` that is issued now. Where `clients` is a CA, its clients need a
/// certificate of that.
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
        .map_err(|_| "the key cannot be read back".to_owned())?;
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
