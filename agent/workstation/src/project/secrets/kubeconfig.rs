//! Renders a kubeconfig. This is possible before any node boots, because the secrets file has the CA.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::Secrets;
use crate::project::cluster_file::Cluster;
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
    let ca = STANDARD.encode(&*secrets.ca.certificate);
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
