//! Kubeconfigs for `kubeadm join` and for the kubelet. They contain the CA, so that `kubeadm join` does not wait for the
//! signature of `cluster-info`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::yaml::{Map, documents};
use crate::paths::KUBELET_CERTIFICATE;
use crate::ports::API_SERVER;
use crate::role::NodeSpec;
use crate::role::types::BootstrapToken;

/// The kubeconfig by which `kubeadm join` discovers the cluster: /etc/kindling/discovery.conf. Holds the token.
pub fn discovery_kubeconfig(spec: &NodeSpec, token: &BootstrapToken) -> String {
    kubeconfig(spec, by_token(token), &spec.control_plane_endpoint())
}

/// The kubeconfig for /etc/kubernetes/bootstrap-kubelet.conf of a control plane, whose kubelet asks the API server
/// beside it from 1.33 on (kubeadm's cmd/phases/join/kubelet.go). Holds the token.
pub fn bootstrap_kubeconfig(spec: &NodeSpec, token: &BootstrapToken) -> String {
    kubeconfig(spec, by_token(token), &own_api_server(spec))
}

/// The kubeconfig for /etc/kubernetes/kubelet.conf. Its certificate is a file that the kubelet renews.
pub fn kubelet_kubeconfig(spec: &NodeSpec) -> String {
    let keys = ["client-certificate", "client-key"];
    let user = keys.into_iter().fold(Map::new(), |user, key| user.with(key, KUBELET_CERTIFICATE));
    let server =
        if spec.control_plane().is_some() { own_api_server(spec) } else { spec.control_plane_endpoint() };
    kubeconfig(spec, user, &server)
}

fn own_api_server(spec: &NodeSpec) -> String {
    format!("{}:{API_SERVER}", spec.address())
}

fn by_token(token: &BootstrapToken) -> Map {
    Map::new().with("token", token.expose())
}

fn kubeconfig(spec: &NodeSpec, credentials: Map, server: &str) -> String {
    let cluster = spec.cluster.as_str();
    let user = "bootstrap";
    let server = format!("https://{server}");
    let authority = STANDARD.encode(&*spec.ca);
    documents([Map::new()
        .with("apiVersion", "v1")
        .with("kind", "Config")
        .with(
            "clusters",
            vec![Map::new().with("name", cluster).with(
                "cluster",
                Map::new().with("server", server).with("certificate-authority-data", authority),
            )],
        )
        .with("users", vec![Map::new().with("name", user).with("user", credentials)])
        .with(
            "contexts",
            vec![
                Map::new()
                    .with("name", cluster)
                    .with("context", Map::new().with("cluster", cluster).with("user", user)),
            ],
        )
        .with("current-context", cluster)])
}
