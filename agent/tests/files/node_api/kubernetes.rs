//! A mock of the Kubernetes API, which lists Ready Nodes. The benchmark `thousand_nodes` uses it too.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use host::api::kubeconfig::API_SERVER_NAME;
use host::server::{self, Options, Request, Response, StatusCode, tls};
use model::pki::{Leaf, Pair, issue};
use workstation::project::cluster_file::{Cluster, Node};

/// Serves the Nodes for which `has_joined` is true, at the cluster's VIP.
pub fn serve(cluster: &Cluster, ca: &Pair, has_joined: impl Fn(&Node) -> bool) {
    serve_with(cluster, ca, has_joined, |_| None);
}

/// Like [`serve`], but `other` may respond to the remaining requests.
pub fn serve_with(
    cluster: &Cluster,
    ca: &Pair,
    has_joined: impl Fn(&Node) -> bool,
    other: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static,
) {
    let vip = cluster.endpoint.vip.expect("the cluster has a VIP");
    let nodes = cluster.nodes.iter().filter(|node| node.role.runs_kubelet() && has_joined(node)).map(|node| {
        json!({
            "metadata": { "name": node.name, "uid": node.name, "labels": { format!("node-role.kubernetes.io/{}", node.role): "" } },
            "status": {
                "addresses": [{ "type": "InternalIP", "address": node.address.ip() }],
                "conditions": [{ "type": "Ready", "status": "True" }],
            },
        })
    });
    let list = json!({ "items": Vec::from_iter(nodes) }).to_string();
    let names = &[vip.to_string(), cluster.endpoint.host.to_string(), API_SERVER_NAME.into()];
    let leaf =
        Leaf { common_name: "mock", organization: None, names, server: true, life: time::Duration::DAY };
    let pair = issue(ca, &leaf, time::OffsetDateTime::now_utc()).expect("the CA can sign");
    serve_paths(
        (vip, cluster.endpoint.port),
        &pair,
        vec![("/version", json!({ "gitVersion": cluster.kubernetes }).to_string()), ("/api/v1/nodes", list)],
        other,
    );
}

/// Responds with HTTP 404 to every request that neither `bodies` nor `other` covers.
pub fn serve_paths(
    address: (Ipv4Addr, u16),
    pair: &Pair,
    bodies: Vec<(&'static str, String)>,
    other: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static,
) {
    let config = Arc::new(tls::config_for(pair, None).expect("the key matches the certificate"));
    let options = Options {
        name: "mock",
        timeout: Duration::from_secs(60),
        max_body_bytes: 1 << 20,
        privileged: None,
        max_connections: 64,
        peers: BTreeSet::new(),
        tls: Some(Box::new(move || Ok(Arc::clone(&config)))),
    };
    let started =
        server::start(TcpListener::bind(address).expect("the address is free"), options, move |request| {
            Ok(match bodies.iter().find(|(path, _)| request.path.split('?').next() == Some(path)) {
                Some((_, body)) => Response::ok(body.clone()),
                None => other(&request)
                    .unwrap_or(Response { status: StatusCode::NOT_FOUND, ..Response::ok("{}") }),
            })
        });
    started.expect("the server starts");
}
