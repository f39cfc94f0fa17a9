//! Renders a kubeconfig. This is possible before any node boots, because the secrets file has the CA.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::Secrets;
use crate::project::cluster_file::Cluster;
use crate::project::files::{self, FileError};
use host::api::kubeconfig::{Kubeconfig, with_certificates};
use model::identity::fingerprint;
use model::pki::Pair;
use model::role::shared::Endpoint;
use model::role::types::Secret;

/// The kubeconfig, as kubeadm's admin.conf, with the endpoint as the server.
pub fn kubeconfig(cluster: &Cluster, secrets: &Secrets) -> Secret {
    kubeconfig_for(cluster, secrets, "admin", &secrets.admin)
}

/// Like [`kubeconfig`], for any client certificate.
pub fn kubeconfig_for(cluster: &Cluster, secrets: &Secrets, user: &str, pair: &Pair) -> Secret {
    let name = &cluster.name;
    // Only the nodes are certain to resolve the endpoint's host name.
    let Endpoint { host, port, vip, .. } = &cluster.endpoint;
    let server = match vip.filter(|vip| vip.to_string() != host.to_string()) {
        Some(vip) => format!("https://{vip}:{port}\n    tls-server-name: \"{host}\""),
        None => format!("https://{host}:{port}"),
    };
    let ca = STANDARD.encode(secrets.server_trust());
    let certificate = STANDARD.encode(&*pair.certificate);
    let key = STANDARD.encode(pair.key.expose());
    Secret::new(format!(
        "apiVersion: v1
kind: Config
clusters:
- name: \"{name}\"
  cluster:
    server: {server}
    certificate-authority-data: {ca}
users:
- name: \"{name}-{user}\"
  user:
    client-certificate-data: {certificate}
    client-key-data: {key}
contexts:
- name: \"{name}\"
  context:
    cluster: \"{name}\"
    user: \"{name}-{user}\"
current-context: \"{name}\"
preferences: {{}}
"
    ))
}

/// Whether a kubeconfig with this CA bundle belongs to the cluster, now or before a rotation.
pub fn is_of_cluster(ca: &str, secrets: &Secrets) -> bool {
    let own = fingerprint(&secrets.ca.certificate);
    fingerprint(ca).is_some_and(|ca| secrets.other_fingerprints().contains(&ca) || own == Some(ca))
}

/// Gives a rendered admin kubeconfig the current certificates, and keeps its server. Returns whether the file has changed.
/// A missing file stays missing, and the file of another cluster stays as it is.
pub fn refresh(path: &Path, secrets: &Secrets) -> Result<bool, FileError> {
    let text = host::input_file::read_text(path).unwrap_or_default();
    let (ca, admin) = (secrets.server_trust(), &secrets.admin);
    let is_outdated = |it: Kubeconfig| {
        let is_current =
            it.ca == ca && it.certificate == *admin.certificate && it.key.expose() == admin.key.expose();
        is_of_cluster(&it.ca, secrets) && !is_current
    };
    match with_certificates(&text, &ca, Some(admin)) {
        Ok(updated) if Kubeconfig::parse(&text).is_ok_and(is_outdated) => {
            files::write(path, updated.as_bytes(), 0o600)
        }
        _ => Ok(false),
    }
}
