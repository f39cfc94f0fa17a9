//! Tests a node's pod network with a new pod, which must resolve a name through cluster DNS and reach a Service.
//!
//! The pod runs the node's own kubectl binary in the kube-proxy image. Every node has both, so the probe also works in an
//! air gap and on nodes of earlier releases.

use serde_json::{Value, json};

use host::api::admin_client::AdminClient;
use host::api::objects::{Node, Phase, Pod};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::write::send;
use host::kube::{KubeError, Method};
use model::digest::sha256;
use model::role::Kubernetes;
use model::role::types::KubernetesVersion;

const LABEL: &str = "kindling/probe";
const MAX_ERROR_CHARS: usize = 300;

pub enum Outcome {
    Passed,
    /// The kubelet rejected the pod because the node is full.
    NodeIsFull,
    /// The probe has not passed yet. The message gives the last error, or what the pod is waiting for.
    Pending(String),
}

/// Runs probe pods on one node, one at a time, until a pod succeeds.
#[derive(Default)]
pub struct Probe {
    pod: Option<String>,
    last_error: Option<String>,
    has_passed: bool,
}

impl Probe {
    /// Starts a probe pod if none is running, and checks its result.
    pub fn advance(
        &mut self,
        client: &AdminClient<'_>,
        node: &Node,
        kubernetes: &Kubernetes,
    ) -> Result<Outcome, KubeError> {
        if self.has_passed {
            return Ok(Outcome::Passed);
        }
        if self.pod.is_none() {
            delete_pods(client, Some(node.name()))?;
            let name = format!(
                "kindling-probe-{}-{}",
                &sha256(node.name().as_bytes())[..8],
                client.host().wall_clock()
            );
            let path = paths::collection::<Pod>(Some(KUBE_SYSTEM));
            match send(client, Method::Post, &path, Some(&manifest(&name, node, kubernetes))) {
                // An admission policy may forbid the pod, or the pods of a webhook may still be starting.
                Err(KubeError::Status { message, .. }) => {
                    return Ok(Outcome::Pending(format!("cannot create the probe pod: {message}")));
                }
                sent => sent?,
            }
            self.pod = Some(name);
        }
        let name = self.pod.take().expect("the probe pod was just created");
        let Some(pod) = client.find_object::<Pod>(Some(KUBE_SYSTEM), &name)? else {
            return Ok(Outcome::Pending("the probe pod was deleted".into()));
        };
        // The kubelet sets the phase only after it has removed the pod's network, which takes seconds.
        let mut ended = pod.status.container_statuses.iter().filter_map(|it| it.state.terminated.as_ref());
        match pod.status.phase {
            phase if phase == Phase::Succeeded || ended.any(|it| it.exit_code == 0) => {
                self.has_passed = true;
                delete_pods(client, Some(node.name()))?;
                return Ok(Outcome::Passed);
            }
            Phase::Failed if pod.status.reason.as_ref().is_some_and(|reason| reason.starts_with("OutOf")) => {
                return Ok(Outcome::NodeIsFull);
            }
            Phase::Failed => self.last_error = Some(error_of(&pod)),
            _ => self.pod = Some(name),
        }
        let waiting =
            || format!("the probe pod has not finished: {}", pod.fault().unwrap_or_else(|| "Running".into()));
        Ok(Outcome::Pending(self.last_error.clone().unwrap_or_else(waiting)))
    }
}

/// Deletes the probe pods on `node`, or on all nodes.
pub fn delete_pods(client: &AdminClient<'_>, node: Option<&str>) -> Result<(), KubeError> {
    send(client, Method::Delete, &paths::labelled_pods_to_delete(LABEL, node), None)
}

/// Returns the last line that a failed probe pod printed, or else the kubelet's reason for the failure.
fn error_of(pod: &Pod) -> String {
    let terminated =
        pod.status.container_statuses.iter().filter_map(|status| status.state.terminated.as_ref());
    let printed = terminated.filter_map(|it| it.message.as_deref()?.trim_end().lines().last()).next();
    let text = printed.map(str::to_owned).or_else(|| pod.status.reason.clone()).or_else(|| pod.fault());
    text.unwrap_or_default().chars().take(MAX_ERROR_CHARS).collect()
}

fn manifest(name: &str, node: &Node, kubernetes: &Kubernetes) -> Value {
    let repository = kubernetes.images.repository();
    let version =
        KubernetesVersion::of_program(&node.status.node_info.kubelet_version).unwrap_or(kubernetes.version);
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "labels": { LABEL: "" } },
        "spec": {
            // Setting the node bypasses the scheduler, and therefore the cordon.
            "nodeName": node.name(),
            "tolerations": [{ "operator": "Exists" }],
            "restartPolicy": "Never",
            "activeDeadlineSeconds": 300,
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": true,
            "securityContext": { "runAsNonRoot": true, "runAsUser": 65534, "seccompProfile": { "type": "RuntimeDefault" } },
            "volumes": [{ "name": "kubectl", "hostPath": { "path": "/usr/bin/kubectl" } }],
            "containers": [{
                "name": "probe",
                "image": format!("{repository}/kube-proxy:{version}"),
                "imagePullPolicy": "IfNotPresent",
                // With --server, kubectl would not use the pod's service account.
                "command": ["/kubectl", "get", "--raw", "/version"],
                "env": [{ "name": "KUBERNETES_SERVICE_HOST", "value": "kubernetes.default.svc" }],
                "volumeMounts": [{ "name": "kubectl", "mountPath": "/kubectl", "readOnly": true }],
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
        },
    })
}
