//! Renders a kubeconfig. This is possible before any node boots, because the secrets file has the CA.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::Secrets;
use crate::project::cluster_file::Cluster;
use model::pki::Pair;
use model::role::types::Secret;

/// The kubeconfig, as kubeadm's admin.conf, with the endpoint as the server.
pub fn kubeconfig(cluster: &Cluster, secrets: &Secrets) -> Secret {
    kubeconfig_for(cluster, secrets, "admin", &secrets.admin)
}

/// Like [`kubeconfig`], for any client certificate.
pub fn kubeconfig_for(cluster: &Cluster, secrets: &Secrets, user: &str, pair: &Pair) -> Secret {
    let name = &cluster.name;
    let server = cluster.server();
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
