//! Builds TLS server configurations.

use std::sync::Arc;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use time::OffsetDateTime;

use model::pki;
use model::pki::{Leaf, Pair, PkiError};

/// Returns the TLS configuration for a new connection. After an error, that connection is closed.
///
/// The function runs on the thread that serves all connections, so it must not block and should cache its result.
pub type ConfigSource = Box<dyn Fn() -> Result<Arc<ServerConfig>, TlsError> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Issue(#[from] PkiError),
    #[error("cannot parse a certificate: {0}")]
    Certificate(#[source] pem::Error),
    /// The parser's error may quote the key, so it is not included.
    #[error("cannot parse the private key")]
    PrivateKey,
    #[error("cannot use the client CA: {0}")]
    ClientCa(#[from] VerifierBuilderError),
    #[error("cannot configure TLS: {0}")]
    Config(#[from] rustls::Error),
}

/// Returns a TLS server configuration with a certificate newly issued by `ca`. If `client_ca` holds a CA
/// certificate, clients must present a certificate signed by that CA.
pub fn server_config(
    ca: &Pair,
    client_ca: Option<&str>,
    leaf: &Leaf<'_>,
    now: OffsetDateTime,
) -> Result<ServerConfig, TlsError> {
    config_for(&pki::issue(ca, leaf, now)?, client_ca)
}

/// Like [`server_config`], with an existing certificate.
pub fn config_for(pair: &Pair, client_ca: Option<&str>) -> Result<ServerConfig, TlsError> {
    let parse = |text: &str| CertificateDer::from_pem_slice(text.as_bytes()).map_err(TlsError::Certificate);
    let key =
        PrivateKeyDer::from_pem_slice(pair.key.expose().as_bytes()).map_err(|_| TlsError::PrivateKey)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = match client_ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(client_ca) => {
            let mut roots = RootCertStore::empty();
            for ca in CertificateDer::pem_slice_iter(client_ca.as_bytes()) {
                roots.add(ca.map_err(TlsError::Certificate)?)?;
            }
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?
        }
    };
    Ok(ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![parse(&pair.certificate)?], key)?)
}
