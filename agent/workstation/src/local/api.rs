//! The cluster's API from the host: a kubeconfig for 127.0.0.1, and the state of the Nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::UpError;
use super::plan::Api;
use host::api::kubeconfig::{self, Kubeconfig};
use host::api::objects::{Node, Pod};
use host::api::read::Reader;
use host::kube::{Credentials, Kube, KubeError, Server};
use model::role::types::Secret;

/// The administrator's kubeconfig that `kindling render` wrote, with the port on this host as its server.
pub fn kubeconfig(rendered: &str, api: &Api, port: u16) -> Result<Secret, UpError> {
    let server = format!("https://127.0.0.1:{port}");
    kubeconfig::towards(rendered, &server, &api.name).map_err(|what| not_ours(&what))
}

pub const RENDER: &str = "render the seeds again with `kindling render`";

fn not_ours(what: &kubeconfig::InvalidKubeconfig) -> UpError {
    UpError::new(format!("admin.conf in the seeds directory {what}"), RENDER)
}

/// A client with the kubeconfig's certificate.
pub fn client(kubeconfig: &Secret, api: &Api, port: u16) -> Result<Kube, UpError> {
    let Kubeconfig { ca, certificate, key, .. } =
        Kubeconfig::parse(kubeconfig.expose()).map_err(|what| not_ours(&what))?;
    let identity = Secret::new(certificate + key.expose());
    let server = Server { ca, address: ([127, 0, 0, 1], port).into(), name: Some(api.name.clone()) };
    Kube::new(server, Credentials::Certificate(identity), Duration::from_secs(10)).map_err(|error| {
        UpError::new(format!("cannot create an API client from admin.conf: {error}"), RENDER)
    })
}

/// A Node as the API has it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ApiNode {
    pub name: String,
    pub roles: Vec<String>,
    pub ready: bool,
    pub version: String,
    pub internal_ip: String,
    /// When the kubelet last reported whether the node is ready, in seconds since the epoch.
    #[serde(skip)]
    pub heartbeat: Option<i64>,
}

pub fn nodes(kube: &Kube) -> Result<Vec<ApiNode>, KubeError> {
    Ok(kube.nodes()?.iter().map(node).collect())
}

/// The names of the nodes that have a pod which is neither Ready nor finished.
pub fn unsettled(kube: &Kube) -> Result<BTreeSet<String>, KubeError> {
    Ok(unsettled_of(&kube.list::<Pod>(None)?))
}

fn unsettled_of(pods: &[Pod]) -> BTreeSet<String> {
    let pods = pods.iter().filter(|pod| !pod.is_over() && !pod.is_ready());
    pods.filter_map(|pod| pod.spec.node_name.clone()).collect()
}

pub fn node(node: &Node) -> ApiNode {
    let heartbeat = node.condition("Ready").and_then(|ready| ready.heartbeat);
    ApiNode {
        name: node.name().to_owned(),
        roles: node.roles().map(str::to_owned).collect(),
        ready: node.is_ready(),
        version: node.status.node_info.kubelet_version.clone(),
        internal_ip: node.internal_ip().unwrap_or_default().to_owned(),
        heartbeat: heartbeat.map(|time| time.0.unix_timestamp()),
    }
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn of<T: DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).expect("an object as the API has it")
    }

    #[test]
    fn the_kubeconfig_leads_to_this_host_and_asks_for_the_endpoints_name() {
        let rendered = "clusters:\n- name: \"demo\"\n  cluster:\n    server: https://kubeapi.kindling.test:6443\n    certificate-authority-data: QQ==\n";
        let api = Api { address: [10, 0, 0, 10].into(), port: 6443, name: "kubeapi.kindling.test".into() };
        assert_eq!(
            kubeconfig(rendered, &api, 40001).expect("a kubeconfig").expose(),
            "clusters:\n- cluster:\n    certificate-authority-data: \"QQ==\"\n    server: \"https://127.0.0.1:40001\"\n    tls-server-name: \"kubeapi.kindling.test\"\n  name: \"demo\"\n"
        );
        let error = kubeconfig("kind: Config\n", &api, 1).expect_err("no server").with_remedy();
        assert_eq!(
            error,
            "admin.conf in the seeds directory has no `server`\n  remedy: render the seeds again with `kindling render`"
        );
    }

    #[test]
    fn a_node_with_a_pod_that_is_not_ready_is_not_settled() {
        let pod = |node: Option<&str>, phase: &str, ready: Option<&str>| {
            let conditions: Vec<Value> =
                ready.map(|status| json!({ "type": "Ready", "status": status })).into_iter().collect();
            json!({ "metadata": { "name": "a", "uid": "1" }, "spec": { "nodeName": node },
                "status": { "phase": phase, "conditions": conditions } })
        };
        let list = json!([
            pod(Some("cp1"), "Running", Some("True")),
            pod(Some("cp2"), "Running", Some("True")),
            pod(Some("cp2"), "Running", Some("False")),
            pod(Some("w1"), "Succeeded", Some("False")),
            pod(Some("w2"), "Pending", None),
            pod(None, "Pending", None),
        ]);
        assert_eq!(unsettled_of(&of::<Vec<Pod>>(list)), BTreeSet::from(["cp2".to_owned(), "w2".to_owned()]));
    }

    #[test]
    fn a_node_is_read_as_the_table_wants_it() {
        let value = json!({
            "metadata": { "name": "cp1", "uid": "1", "labels": {
                "kubernetes.io/os": "linux", "node-role.kubernetes.io/control-plane": "" } },
            "status": {
                "conditions": [{ "type": "MemoryPressure", "status": "False" },
                    { "type": "Ready", "status": "True", "lastHeartbeatTime": "1970-01-01T00:01:40Z" }],
                "addresses": [{ "type": "InternalIP", "address": "10.0.0.11" }, { "type": "Hostname", "address": "cp1" }],
                "nodeInfo": { "kubeletVersion": "v1.37.2" } }
        });
        assert_eq!(
            node(&of(value)),
            ApiNode {
                name: "cp1".into(),
                roles: vec!["control-plane".into()],
                ready: true,
                version: "v1.37.2".into(),
                internal_ip: "10.0.0.11".into(),
                heartbeat: Some(100),
            }
        );
    }
}
