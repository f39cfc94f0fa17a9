//! Access to the Kubernetes API from a node, and retries while it is unavailable.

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
pub const API: u64 = 600;
/// The remedy if the API is still unavailable after [`API`] seconds.
pub const UNANSWERED: &str = "run `kindling status --cluster` on the workstation to find the failing API server or load balancer; if all are healthy, check this node's network";

/// Retries `ask` on transient errors for up to [`API`] seconds, because control plane nodes may be restarting.
pub fn retry_api<T>(host: &dyn Host, ask: impl Fn() -> Result<T, StepError>) -> Result<T, StepError> {
    let attempt = || match ask() {
        Ok(answer) => Attempt::Ready(answer),
        Err(error) if error.retry => Attempt::not_yet(error.cause),
        Err(error) => Attempt::Never(error),
    };
    wait(host, RetryPolicy::seconds(API), &mut log_wait, attempt, UNANSWERED)
}

/// Logs the reason for a wait to the journal.
pub fn log_wait(what: &str) {
    log::info!("waiting: {what}");
}

/// The remedy if this node's API server does not respond.
pub const SILENT: &str = "run `kindling status --cluster` on the workstation; to see why the API server is not responding, with a shell on the node: `crictl ps -a` and the logs in /var/log/pods";
/// The remedy if the control plane endpoint is unreachable.
pub const UNREACHED: &str = "check the consoles of the control plane nodes to see what they are waiting for, and check that this node can reach the endpoint";

/// Returns the API server and the credentials that the kubelet uses. Fails if the kubelet has no certificate yet.
pub fn kubelet(host: &dyn Host, spec: &NodeSpec) -> Result<(Server, Credentials), Reason> {
    let identity = read_text(host, KUBELET_CERTIFICATE)
        .map_err(|error| Reason::new(error.cause, error.remedy))?
        .ok_or("the kubelet has no certificate yet")?;
    Ok((server(host, spec)?, Credentials::Certificate(Secret::new(identity))))
}

/// Returns an API reader that authenticates as the kubelet.
pub fn as_kubelet<'a>(host: &'a dyn Host, spec: &NodeSpec) -> Result<OneServer<'a>, Reason> {
    let (server, credentials) = kubelet(host, spec)?;
    Ok(OneServer { host, server, credentials, timeout: Duration::from_secs(10) })
}

/// Returns the local API server on a control plane node, and the control plane endpoint on a worker.
fn server(host: &dyn Host, spec: &NodeSpec) -> Result<Server, Reason> {
    if spec.control_plane().is_some() {
        return Ok(Server::at(&spec.ca, spec.address(), API_SERVER));
    }
    endpoint_servers(host, spec)?
        .into_iter()
        .next()
        .ok_or_else(|| "the endpoint's host name does not resolve to an address".into())
}
