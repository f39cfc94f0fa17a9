//! Resolves the server and selects the credentials of a kubeconfig that an operator passes on a node.
//!
//! Unlike [`super::kubeconfig::Kubeconfig`], it also accepts tokens and references to files. The precedence of the keys
//! follows client-go's `tools/clientcmd`.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use super::kubeconfig::{API_SERVER_NAME, Current, InvalidKubeconfig, ReadFile, non_empty};
use crate::Host;
use crate::kube::{Credentials, Server};
use model::role::types::Secret;

/// Why a kubeconfig is unusable. No variant quotes a value that may be secret.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("cannot read the file: {0}")]
    Read(io::Error),
    #[error("the file {0}")]
    Invalid(#[from] InvalidKubeconfig),
    #[error("cannot resolve the server's host name {name}: {source}")]
    Resolve { name: String, source: io::Error },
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
        let read_reference = |reference: &str| {
            let path = path.parent().unwrap_or(path).join(reference);
            read_file(host, &path).map(Some).map_err(|source| InvalidKubeconfig::Reference { path, source })
        };
        let current = Current::read(&read_file(host, path).map_err(ConnectionError::Read)?, &read_reference)?;
        Ok(Self {
            servers: servers(host, &current, cluster_ca)?,
            credentials: credentials(&current, &read_reference)?,
        })
    }
}

fn servers(host: &dyn Host, current: &Current, cluster_ca: &str) -> Result<Vec<Server>, ConnectionError> {
    let Current { host: server, port, cluster, ca, .. } = current;
    if cluster.proxy_url.is_some() {
        return Err(ConnectionError::Unsupported("proxy-url"));
    }
    let (addresses, host_name) = match server.parse::<IpAddr>() {
        Ok(address) => (vec![address], None),
        Err(_) => match host.resolve(server) {
            Ok(addresses) => (addresses.into_iter().map(IpAddr::V4).collect(), Some(server.as_str())),
            Err(source) => return Err(ConnectionError::Resolve { name: server.clone(), source }),
        },
    };
    // Never skip the verification. Instead, accept any API server of the cluster at this address.
    let name = if cluster.insecure_skip_tls_verify {
        Some(API_SERVER_NAME)
    } else {
        non_empty(&cluster.tls_server_name).or(host_name)
    };
    let ca = ca.as_deref().unwrap_or(cluster_ca);
    let server =
        |ip| Server { ca: ca.to_owned(), address: SocketAddr::new(ip, *port), name: name.map(str::to_owned) };
    Ok(addresses.into_iter().map(server).collect())
}

fn credentials(current: &Current, read_file: ReadFile<'_>) -> Result<Credentials, ConnectionError> {
    let Current { user, certificate, key, .. } = current;
    if user.impersonate.is_some() {
        return Err(ConnectionError::Unsupported("as"));
    }
    // If a client sends both a certificate and a token, the API server uses the certificate.
    if let (Some(certificate), Some(key)) = (certificate, key) {
        return Ok(Credentials::Certificate(Secret::new(format!("{certificate}\n{key}"))));
    }
    let token = match (non_empty(&user.token_file).map_or(Ok(None), read_file), non_empty(&user.token)) {
        (Ok(Some(token)), _) => token,
        (_, Some(token)) => token.to_owned(),
        (Ok(None), None) => return Err(ConnectionError::NoCredentials),
        (Err(error), None) => return Err(error.into()),
    };
    Ok(Credentials::Bearer(Secret::new(token.trim())))
}

fn read_file(host: &dyn Host, path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&host.read(path)?.ok_or(io::ErrorKind::NotFound)?).into_owned())
}
