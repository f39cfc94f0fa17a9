//! Checks whether a cluster with another CA already runs at the endpoint.

use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme};

use crate::client::connector;
use host::route::{Failure, NoRoute, Target};
use model::pki::chain::is_der_signed_by;

/// The time for name resolution, and for the TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for a server that accepted the connection to present its certificate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// No TLS server: nothing listens, there is no route, or a load balancer has no backend.
    Unreachable,
    /// A server accepted the connection and presented no certificate in time.
    Stalled,
    SameCa,
    OtherCa,
    /// The proxy has failed.
    NoRoute(NoRoute),
}

enum Event {
    Resolved,
    Connected,
    NoRoute(NoRoute),
    Certificate(CertificateDer<'static>),
}

/// Compares the certificate of each server at `at` with `ca`. Sends no credentials and no request.
pub fn probe(at: &Target, ca: &str) -> Answer {
    let (send, receive) = channel();
    let at = at.to_owned();
    // In a thread, because the resolver has no timeout.
    std::thread::spawn(move || {
        for target in connector::resolve(&at).into_iter().flatten() {
            let send = send.clone();
            std::thread::spawn(move || fetch_certificate(&target, &send));
        }
    });
    let started = Instant::now();
    let (mut answer, mut timeout, mut is_connected) = (Answer::Unreachable, CONNECT_TIMEOUT, false);
    loop {
        match receive.recv_timeout(timeout.saturating_sub(started.elapsed())) {
            // The connector has its own timeouts, and may need to check its proxy.
            Ok(Event::Resolved) => timeout = HANDSHAKE_TIMEOUT,
            Ok(Event::Connected) => is_connected = true,
            Ok(Event::NoRoute(error)) => return Answer::NoRoute(error),
            // An expired certificate or a wrong clock must not hide which cluster this is.
            Ok(Event::Certificate(leaf)) if is_der_signed_by(&leaf, ca) => answer = Answer::SameCa,
            Ok(Event::Certificate(_)) => return Answer::OtherCa,
            Err(_)
                if answer == Answer::Unreachable
                    && is_connected
                    && started.elapsed() >= HANDSHAKE_TIMEOUT =>
            {
                return Answer::Stalled;
            }
            Err(_) => return answer,
        }
    }
}

fn fetch_certificate(target: &Target, send: &Sender<Event>) -> Option<()> {
    send.send(Event::Resolved).ok()?;
    let mut stream = match connector::connect(target, CONNECT_TIMEOUT) {
        Err(Failure::Route(error)) if !error.may_be_off => return send.send(Event::NoRoute(error)).ok(),
        result => result.ok()?,
    };
    if !connector::accepts_early() {
        send.send(Event::Connected).ok()?;
    }
    stream.set_read_timeout(Some(2 * HANDSHAKE_TIMEOUT)).ok()?;
    let recorder = Arc::new(Recorder::default());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .ok()?
        .dangerous()
        .with_custom_certificate_verifier(recorder.clone())
        .with_no_client_auth();
    let name = match target {
        Target::Address(address) => ServerName::from(address.ip()),
        Target::Name(name, _) => name.clone().try_into().ok()?,
    };
    let mut connection = ClientConnection::new(Arc::new(config), name).ok()?;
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
