//! Reads the server and the credentials from a kubeconfig that an operator passes on a node.
//!
//! Unlike [`super::kubeconfig::Kubeconfig`], it also accepts tokens and references to files. The precedence of the keys
//! follows client-go's `tools/clientcmd`.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::kubeconfig::{API_SERVER_NAME, Cluster, File, User, server_host_and_port};
use crate::Host;
use crate::kube::{Credentials, Server};
use model::role::types::Secret;
use model::text::yaml::{self, YamlError};

/// Why a kubeconfig is unusable. No variant quotes a value that may be secret.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("the file {0}")]
    Syntax(#[from] YamlError),
    #[error("`server` is missing")]
    NoServer,
    #[error("`server` {0}")]
    Server(&'static str),
    #[error("cannot resolve the server's host name {name}: {source}")]
    Resolve { name: String, source: io::Error },
    #[error("`{0}` is not base64-encoded PEM")]
    Base64(&'static str),
    #[error("`{0}` is not supported")]
    Unsupported(&'static str),
    #[error(
        "the user has no token, and no client certificate with its key; credential plugins are not supported"
    )]
    NoCredentials,
}

/// The API server addresses and the credentials of a kubeconfig's current context.
#[derive(Debug)]
pub struct Connection {
    pub servers: Vec<Server>,
    pub credentials: Credentials,
}

impl Connection {
    /// Reads the kubeconfig at `path`. If it specifies no CA, the server is verified against `cluster_ca`.
    pub fn read(host: &dyn Host, path: &Path, cluster_ca: &str) -> Result<Self, ConnectionError> {
        let file: File = yaml::read(&read_file(host, path)?)?;
        let loader = Loader { host, directory: path.parent().unwrap_or(path) };
        Ok(Self {
            servers: loader.servers(file.cluster().ok_or(ConnectionError::NoServer)?, cluster_ca)?,
            credentials: loader.credentials(file.user().ok_or(ConnectionError::NoCredentials)?)?,
        })
    }
}

struct Loader<'a> {
    host: &'a dyn Host,
    /// The kubeconfig's directory, which is the base of its relative paths.
    directory: &'a Path,
}

impl Loader<'_> {
    fn servers(&self, cluster: &Cluster, cluster_ca: &str) -> Result<Vec<Server>, ConnectionError> {
        if cluster.proxy_url.is_some() {
            return Err(ConnectionError::Unsupported("proxy-url"));
        }
        let server = non_empty(&cluster.server).ok_or(ConnectionError::NoServer)?;
        let (host, port) = server_host_and_port(server).map_err(ConnectionError::Server)?;
        let ca = self
            .pem(
                "certificate-authority-data",
                &cluster.certificate_authority_data,
                &cluster.certificate_authority,
            )?
            .unwrap_or_else(|| cluster_ca.to_owned());
        let (addresses, host_name) = match host.parse::<IpAddr>() {
            Ok(address) => (vec![address], None),
            Err(_) => match self.host.resolve(&host) {
                Ok(addresses) => (addresses.into_iter().map(IpAddr::V4).collect(), Some(host)),
                Err(source) => return Err(ConnectionError::Resolve { name: host, source }),
            },
        };
        // Never skip the verification. Instead, accept any API server of the cluster at this address.
        let name = if cluster.insecure_skip_tls_verify {
            Some(API_SERVER_NAME.to_owned())
        } else {
            non_empty(&cluster.tls_server_name).map(str::to_owned).or(host_name)
        };
        let server = |ip| Server { ca: ca.clone(), address: SocketAddr::new(ip, port), name: name.clone() };
        Ok(addresses.into_iter().map(server).collect())
    }

    fn credentials(&self, user: &User) -> Result<Credentials, ConnectionError> {
        if user.impersonate.is_some() {
            return Err(ConnectionError::Unsupported("as"));
        }
        // If a client sends both a certificate and a token, the API server uses the certificate.
        let certificate =
            self.pem("client-certificate-data", &user.client_certificate_data, &user.client_certificate)?;
        let key = self.pem("client-key-data", &user.client_key_data, &user.client_key)?;
        if let Some((certificate, key)) = certificate.zip(key) {
            return Ok(Credentials::Certificate(Secret::new(format!("{certificate}\n{key}"))));
        }
        let token = match (self.file(&user.token_file), non_empty(&user.token)) {
            (Ok(Some(token)), _) => token,
            (_, Some(token)) => token.to_owned(),
            (Ok(None), None) => return Err(ConnectionError::NoCredentials),
            (Err(error), None) => return Err(error),
        };
        Ok(Credentials::Bearer(Secret::new(token.trim())))
    }

    /// Decodes `data`, which is the value of `key`. If it is not set, reads the file at `path`.
    fn pem(
        &self,
        key: &'static str,
        data: &Option<String>,
        path: &Option<String>,
    ) -> Result<Option<String>, ConnectionError> {
        let Some(data) = non_empty(data) else { return self.file(path) };
        let bytes = STANDARD.decode(data.replace(['\r', '\n'], "")).ok();
        bytes.and_then(|bytes| String::from_utf8(bytes).ok()).map(Some).ok_or(ConnectionError::Base64(key))
    }

    fn file(&self, path: &Option<String>) -> Result<Option<String>, ConnectionError> {
        non_empty(path).map(|path| read_file(self.host, &self.directory.join(path))).transpose()
    }
}

fn non_empty(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|value| !value.is_empty())
}

fn read_file(host: &dyn Host, path: &Path) -> Result<String, ConnectionError> {
    let bytes = host.read(path).and_then(|bytes| bytes.ok_or_else(|| io::ErrorKind::NotFound.into()));
    let bytes = bytes.map_err(|source| ConnectionError::Read { path: path.to_owned(), source })?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
