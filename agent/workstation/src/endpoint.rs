//! Checks whether a cluster with another CA already runs at the endpoint.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The time for name resolution and the TCP connection: all that a workstation without a route to the cluster waits.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for a server that accepted the connection to present its certificate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// No TLS server: nothing listens, there is no route, or a load balancer has no backend.
    Unreachable,
    /// A server accepted the connection and presented no certificate in time.
    Stalled,
    SameCa,
    OtherCa,
}

enum Event {
    Connected,
    Certificate(CertificateDer<'static>),
}

/// Compares the certificate of each server at `HOST:PORT` with `ca`. Sends no credentials and no request.
pub fn probe(at: &str, ca: &str) -> Answer {
    let (send, receive) = channel();
    let at = at.to_owned();
    // In a thread, because the resolver has no timeout.
    std::thread::spawn(move || {
        for address in at.to_socket_addrs().into_iter().flatten() {
            let send = send.clone();
            std::thread::spawn(move || fetch_certificate(address, &send));
        }
    });
    let started = Instant::now();
    let (mut answer, mut timeout) = (Answer::Unreachable, CONNECT_TIMEOUT);
    loop {
        match receive.recv_timeout(timeout.saturating_sub(started.elapsed())) {
            Ok(Event::Connected) => timeout = HANDSHAKE_TIMEOUT,
            Ok(Event::Certificate(leaf)) if is_signed_by(&leaf, ca) => answer = Answer::SameCa,
            Ok(Event::Certificate(_)) => return Answer::OtherCa,
            Err(_) if answer == Answer::Unreachable && started.elapsed() >= HANDSHAKE_TIMEOUT => {
                return Answer::Stalled;
            }
            Err(_) => return answer,
        }
    }
}

/// Checks the signature only: an expired certificate or a wrong clock must not hide which cluster this is.
fn is_signed_by(leaf: &[u8], ca: &str) -> bool {
    let Ok(ca) = CertificateDer::from_pem_slice(ca.as_bytes()) else { return false };
    match (X509Certificate::from_der(leaf), X509Certificate::from_der(&ca)) {
        (Ok((_, leaf)), Ok((_, ca))) => leaf.verify_signature(Some(ca.public_key())).is_ok(),
        _ => false,
    }
}

fn fetch_certificate(address: SocketAddr, send: &Sender<Event>) -> Option<()> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok()?;
    send.send(Event::Connected).ok()?;
    stream.set_read_timeout(Some(2 * HANDSHAKE_TIMEOUT)).ok()?;
    let recorder = Arc::new(Recorder::default());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .ok()?
        .dangerous()
        .with_custom_certificate_verifier(recorder.clone())
        .with_no_client_auth();
    let mut connection = ClientConnection::new(Arc::new(config), ServerName::from(address.ip())).ok()?;
    while connection.is_handshaking() && connection.complete_io(&mut stream).is_ok() {}
    send.send(Event::Certificate(recorder.0.get()?.clone())).ok()
}

/// Records the server's certificate and aborts the handshake. It never trusts a server.
#[derive(Debug, Default)]
struct Recorder(OnceLock<CertificateDer<'static>>);

fn abort<T>() -> Result<T, rustls::Error> {
    Err(rustls::CertificateError::ApplicationVerificationFailure.into())
}

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.0.get_or_init(|| leaf.clone().into_owned());
        abort()
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        abort()
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        abort()
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
