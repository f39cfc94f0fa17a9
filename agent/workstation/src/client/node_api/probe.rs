//! Reads the name in the certificate of the node API at an address.
//!
//! reqwest does not return a server's certificate through a SOCKS proxy, so this performs its own TLS handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::prelude::{GeneralName, parse_x509_certificate};

use crate::client::connector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A handshake needs few reads. The limit ends one with a server that sends single bytes.
const MAX_READS: usize = 16;

pub struct Probe(Arc<ClientConfig>);

impl Probe {
    /// `credential` is the text of a credential file. `None` if it is invalid.
    pub fn new(credential: &[u8]) -> Option<Self> {
        let certificates = CertificateDer::pem_slice_iter(credential).collect::<Result<Vec<_>, _>>().ok()?;
        // During a rotation, there are two CAs.
        let (client, cas) = certificates.split_first().filter(|(_, cas)| (1..=2).contains(&cas.len()))?;
        let mut roots = RootCertStore::empty();
        cas.iter().try_for_each(|ca| roots.add(ca.clone())).ok()?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier =
            WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build().ok()?;
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .ok()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyNode(verifier)))
            .with_client_auth_cert(vec![client.clone()], PrivateKeyDer::from_pem_slice(credential).ok()?)
            .ok()?;
        config.resumption = Resumption::disabled();
        Some(Self(config.into()))
    }

    /// `None` unless the server has a certificate from the credential's CA, and its key.
    pub fn server_name(&self, address: SocketAddr) -> Option<String> {
        let mut stream = connector::connect(&address.into(), CONNECT_TIMEOUT).ok()?;
        stream.set_read_timeout(Some(READ_TIMEOUT)).ok()?;
        let mut connection = ClientConnection::new(self.0.clone(), address.ip().into()).ok()?;
        for _ in 0..MAX_READS {
            while connection.wants_write() {
                connection.write_tls(&mut stream).ok()?;
            }
            if !connection.is_handshaking() {
                return dns_name(connection.peer_certificates()?.first()?);
            }
            connection.read_tls(&mut stream).ok().filter(|bytes| *bytes > 0)?;
            connection.process_new_packets().ok()?;
        }
        None
    }
}

fn dns_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    match certificate.subject_alternative_name().ok()??.value.general_names.first()? {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    }
}

/// Verifies a certificate for the name that the certificate itself has.
#[derive(Debug)]
struct AnyNode(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let name = dns_name(certificate).and_then(|name| ServerName::try_from(name).ok());
        let name = name.ok_or(rustls::CertificateError::NotValidForName)?;
        self.0.verify_server_cert(certificate, intermediates, &name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
