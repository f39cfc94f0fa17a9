//! Connects to the Kubernetes API from a node, and retries requests while the API is unavailable.

use std::time::Duration;

use host::api::endpoint::endpoint_servers;
use host::api::read::OneServer;
use host::error::StepError;
use host::kube::{Credentials, KubeError, Server};
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, read_text};
use model::paths::KUBELET_CERTIFICATE;
use model::ports::API_SERVER;
use model::role::NodeSpec;
use model::role::types::Secret;

pub fn api_error(error: KubeError) -> StepError {
    Reason::from(error).into()
}

/// How long to retry an API request, in seconds.
pub const API_RETRY_SECS: u64 = 600;
/// The advice shown to the operator if the Kubernetes API is still unavailable after [`API_RETRY_SECS`].
pub const API_UNAVAILABLE_REMEDY: &str = "run `kindling status` on the workstation to find the failing API server or load balancer. If all API servers and load balancers are healthy, check this node's network";

/// Calls `request`, and retries it after transient errors for up to [`API_RETRY_SECS`]. The API can be unavailable
/// while control plane nodes restart.
pub fn retry_api<T>(host: &dyn Host, request: impl Fn() -> Result<T, StepError>) -> Result<T, StepError> {
    let attempt = || match request() {
        Ok(response) => Attempt::Ready(response),
        Err(error) if error.retry => Attempt::not_yet(error.cause),
        Err(error) => Attempt::Never(error),
    };
    wait(host, RetryPolicy::seconds(API_RETRY_SECS), &mut log_wait, attempt, API_UNAVAILABLE_REMEDY)
}

/// Logs `waiting: <reason>` to the journal. `reason` describes the condition that is not met yet.
pub fn log_wait(reason: &str) {
    log::info!("waiting: {reason}");
}

/// The advice shown to the operator if this node's API server does not respond.
pub const API_SERVER_DOWN_REMEDY: &str = "run `kindling status` on the workstation. To see why the API server is not responding, run `kindling node status NODE` and `kindling node logs NODE --container kube-apiserver`";
/// The advice shown to the operator if the control plane endpoint is unreachable.
pub const ENDPOINT_UNREACHABLE_REMEDY: &str = "check the consoles of the control plane nodes to see what they are waiting for. Also check that this node can reach the control plane endpoint";

/// Returns the kubelet's connection settings: the API server to connect to, and the kubelet's client credentials. Fails
/// if the kubelet has no certificate yet.
pub fn kubelet(host: &dyn Host, spec: &NodeSpec) -> Result<(Server, Credentials), Reason> {
    let identity = read_text(host, KUBELET_CERTIFICATE)
        .map_err(|error| Reason::new(error.cause, error.remedy))?
        .ok_or("the kubelet has no certificate yet")?;
    Ok((server(host, spec)?, Credentials::Certificate(Secret::new(identity))))
}

/// Returns an API client that authenticates with the kubelet's certificate and connects to a single API server.
pub fn as_kubelet<'a>(host: &'a dyn Host, spec: &NodeSpec) -> Result<OneServer<'a>, Reason> {
    let (server, credentials) = kubelet(host, spec)?;
    Ok(OneServer { host, server, credentials, timeout: Duration::from_secs(10) })
}

/// Returns the API server that the kubelet connects to: the local API server on a control plane node, or the control
/// plane endpoint on a worker.
fn server(host: &dyn Host, spec: &NodeSpec) -> Result<Server, Reason> {
    if spec.control_plane().is_some() {
        return Ok(Server::at(&spec.ca, spec.address(), API_SERVER));
    }
    endpoint_servers(host, spec)?
        .into_iter()
        .next()
        .ok_or_else(|| "the host name of the control plane endpoint does not resolve to an address".into())
}
