//! Waits until the cluster accepts this node's bootstrap token, and reports the cause if the token is rejected.

use std::time::Duration;

use super::cluster_version;
use super::reconcile::Context;
use host::api::endpoint::endpoint_servers;
use host::api::objects::ConfigMap;
use host::api::paths::KUBE_PUBLIC;
use host::api::read::{OneServer, Reader};
use host::api::{cluster_configuration, upgrade};
use host::error::StepError;
use host::kube::{Credentials, KubeError, Server};
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, date};
use model::role::types::{BootstrapToken, KubernetesVersion, Secret};
use model::role::{Kubernetes, NodeSpec};
use model::upgrade::Phase;

/// Waits until this node can read the `kubeadm-config` ConfigMap with its bootstrap token.
///
/// A successful read shows that the API is reachable, the token is valid and the cluster configuration exists.
/// Polling `/readyz` is not enough, because that endpoint reports success before kubeadm has created the token and the
/// ConfigMap.
pub fn wait_for_cluster(cx: &mut Context<'_>, version: KubernetesVersion) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let kubernetes = spec.kubernetes().expect("a joining node should have a Kubernetes role");
    if spec.scrubbed {
        return Err(StepError::permanent(
            "cannot join: this node must join the cluster again, but no longer has a bootstrap token. The token was erased from the role file after the node first joined",
            format!(
                "run `kindling render --node {}` on the workstation, then boot this node with the new seed",
                spec.name
            ),
        ));
    }
    let endpoint = spec.control_plane_endpoint();
    let mut unknown_since: Option<Duration> = None;
    wait(
        host,
        RetryPolicy::shared(spec.deadlines.cluster, spec.hosts.len()),
        cx.waiting,
        || {
            let servers = match endpoint_servers(host, spec) {
                Ok(servers) => servers,
                Err(reason) => return Attempt::NotYet(reason),
            };
            let mut reason = Reason::from(format!("no API server is responding at {endpoint}"));
            let mut silent = true;
            for server in servers {
                match read_config(host, &server, &kubernetes.token) {
                    Ok(config) => {
                        let control_plane = spec.control_plane().is_some();
                        if !control_plane
                            && let Some(reason) = skew_blocker(host, &server, &kubernetes.token, version)
                        {
                            return Attempt::NotYet(reason);
                        }
                        return cluster_version::verdict(&config, version, control_plane);
                    }
                    Err(error) if error.status() == Some(401) => {
                        silent = false;
                        let rejected = UnknownToken::of(host, spec, kubernetes);
                        reason = match rejected.evaluate(host, &server, &endpoint, &mut unknown_since) {
                            Ok(reason) => reason,
                            Err(error) => return Attempt::Never(error),
                        };
                    }
                    Err(error) => {
                        silent &= error.reached_nobody();
                        reason = explain(error, &endpoint);
                    }
                }
            }
            if silent { Attempt::Silent(reason) } else { Attempt::NotYet(reason) }
        },
        "check the consoles of the control plane nodes, and check that this node can reach the control plane endpoint",
    )
}

const NO_TOKENS_YET: &str =
    "check the consoles of the control plane nodes to see why the bootstrap tokens have not been created yet";

/// How long to keep retrying a rejected bootstrap token after the `cluster-info` ConfigMap has appeared.
///
/// `kubeadm init` creates all bootstrap tokens before it creates `cluster-info`. If the API server still rejects a
/// token when this timeout expires, the token does not exist in the cluster.
const UNKNOWN_TOKEN_TIMEOUT: Duration = Duration::from_secs(20);

/// Improves the `error` of a failed `kubeadm join` phase if the cause is a rejected bootstrap token. kubeadm reports
/// only that access was denied, so this function returns an error that explains the rejection. For any other cause, it
/// returns `error` unchanged.
///
/// The token cannot be checked before the phase runs, because the Kubernetes API may be unavailable until then: etcd
/// may have no quorum until the phase starts this node's etcd member.
pub fn diagnose_token_error(cx: &Context<'_>, error: StepError) -> StepError {
    let (host, spec) = (cx.host, cx.spec);
    let Some(kubernetes) = spec.kubernetes() else { return error };
    let unknown = |server: &Server| {
        let answer = read_config(host, server, &kubernetes.token);
        answer.is_err_and(|e| e.status() == Some(401)) && has_tokens(host, server) == Some(true)
    };
    match endpoint_servers(host, spec) {
        Ok(servers) if servers.iter().any(unknown) => UnknownToken::of(host, spec, kubernetes).into(),
        _ => error,
    }
}

fn by_token<'a>(host: &'a dyn Host, server: &Server, token: &BootstrapToken) -> OneServer<'a> {
    let (server, credentials) = (server.clone(), Credentials::Bearer(Secret::new(token.expose())));
    OneServer { host, server, credentials, timeout: Duration::from_secs(10) }
}

/// Reads the cluster configuration with the bootstrap token, as kubeadm does during the join.
fn read_config(host: &dyn Host, server: &Server, token: &BootstrapToken) -> Result<ConfigMap, KubeError> {
    cluster_configuration::read(&by_token(host, server, token))
}

/// Checks whether a cluster upgrade prevents this worker from joining. Returns the reason to wait, or `None` if the
/// worker can join now.
///
/// `own` is the worker's kubelet version. A kubelet must not be newer than the API servers, so the worker waits while
/// any API server runs an older minor version than `own`.
fn skew_blocker(
    host: &dyn Host,
    server: &Server,
    token: &BootstrapToken,
    own: KubernetesVersion,
) -> Option<Reason> {
    let upgrade_state = match upgrade::read_as_node(&by_token(host, server, token)) {
        Ok(upgrade_state) => upgrade_state?,
        Err(error) => return Some(error.into()),
    };
    let plan = &upgrade_state.upgrade_spec.plan;
    let is_upgrade_pending = upgrade_state.phase != Phase::Done && own.minor <= plan.kubernetes.minor;
    (is_upgrade_pending && own.minor > upgrade_state.kubelets.minor).then(|| {
        Reason::new(
            format!("an {} is in progress; this node will join after all control plane nodes are upgraded", plan.title()),
            "run `kindling rollout status` on the workstation to check the upgrade's progress. To join without waiting, boot this node with the previous image",
        )
    })
}

/// Whether `kubeadm init` has created the bootstrap tokens. This function checks for the `cluster-info` ConfigMap,
/// which kubeadm creates after the tokens.
///
/// HTTP 403 gives `Some(false)`, because the API server denies this anonymous request until kubeadm adds the RBAC rule
/// that allows it. Returns `None` if the request fails for any other reason.
fn has_tokens(host: &dyn Host, server: &Server) -> Option<bool> {
    let (server, credentials) = (server.clone(), Credentials::Anonymous);
    let api = OneServer { host, server, credentials, timeout: Duration::from_secs(10) };
    match api.exists::<ConfigMap>(Some(KUBE_PUBLIC), "cluster-info") {
        Ok(exists) => Some(exists),
        Err(error) if error.status() == Some(403) => Some(false),
        Err(_) => None,
    }
}

/// The remedy for a node that has no valid bootstrap token.
pub fn fresh_seed(spec: &NodeSpec) -> String {
    format!(
        "run `kindling render --node {}` on the workstation to create a new bootstrap token, then boot this node with the new seed; you can keep the existing disk",
        spec.name
    )
}

/// The error for a seed whose bootstrap token does not exist in the cluster.
struct UnknownToken {
    cause: String,
    remedy: String,
    expired: bool,
}

impl UnknownToken {
    fn of(host: &dyn Host, spec: &NodeSpec, kubernetes: &Kubernetes) -> Self {
        let (endpoint, id) = (spec.control_plane_endpoint(), kubernetes.token.id());
        let expires = kubernetes.token_expires;
        let expired = expires.is_some_and(|end| end.0 <= date(host));
        let cause = match expires {
            Some(end) if expired => format!(
                "this seed's bootstrap token {id} expired at {end} and is no longer accepted by the API server at {endpoint}"
            ),
            Some(end) => format!(
                "the API server at {endpoint} rejected bootstrap token {id} (valid until {end}): `kubeadm init` has not created the token yet, the token was deleted, or this node's clock is wrong"
            ),
            None => format!(
                "the API server at {endpoint} rejected bootstrap token {id}: `kubeadm init` has not created the token yet, or the token was deleted"
            ),
        };
        Self { cause, remedy: fresh_seed(spec), expired }
    }

    /// Decides whether to keep waiting after `server` rejected the bootstrap token. Returns the message to show
    /// while waiting, or an error to stop waiting.
    ///
    /// A rejection is normal until `kubeadm init` has created the bootstrap tokens. Once the tokens exist, the wait
    /// continues for at most [`UNKNOWN_TOKEN_TIMEOUT`]. This function stores the start time of that timeout in `since`,
    /// so pass the same variable on every call.
    fn evaluate(
        self,
        host: &dyn Host,
        server: &Server,
        endpoint: &str,
        since: &mut Option<Duration>,
    ) -> Result<Reason, StepError> {
        let has_tokens = has_tokens(host, server);
        if has_tokens == Some(true) {
            let first = *since.get_or_insert(host.now());
            if host.now().saturating_sub(first) >= UNKNOWN_TOKEN_TIMEOUT {
                return Err(self.into());
            }
        } else {
            *since = None;
        }
        let text = match has_tokens {
            // This is a normal state during every cluster bootstrap.
            Some(false) => {
                format!(
                    "the API server at {endpoint} is reachable, but `kubeadm init` has not created the bootstrap tokens yet"
                )
            }
            Some(true) | None => self.cause,
        };
        Ok(Reason::new(text, NO_TOKENS_YET))
    }
}

impl From<UnknownToken> for StepError {
    /// Converts a rejected bootstrap token into a step error. The step is retried unless the token has expired.
    fn from(rejected: UnknownToken) -> Self {
        Self { cause: rejected.cause, remedy: rejected.remedy, retry: !rejected.expired }
    }
}

/// Converts an API error into the message to show while waiting for the cluster. Each kind of error has a fixed
/// message, because every change of the message is logged, and a long wait would otherwise log a line every second.
fn explain(error: KubeError, endpoint: &str) -> Reason {
    let text = match &error {
        KubeError::Unreachable { .. } => format!("the API server at {endpoint} is not reachable yet"),
        KubeError::Untrusted { .. } => {
            format!(
                "the server at {endpoint} does not belong to this cluster: its certificate is signed by a different CA"
            )
        }
        KubeError::Clock { .. } => format!(
            "the certificate of the API server at {endpoint} is not valid at this node's current time: the clock is wrong on this node or on the server"
        ),
        KubeError::Status { status: 403 | 404, .. } => {
            format!(
                "the API server at {endpoint} is reachable, but the kubeadm-config ConfigMap is not available yet"
            )
        }
        KubeError::Status { status, .. } => format!("the API server at {endpoint} returned HTTP {status}"),
        KubeError::Ended { .. } | KubeError::Answer { .. } | KubeError::NoRoute(_) | KubeError::Client(_) => {
            error.to_string()
        }
    };
    Reason::from(error).reworded(|_| text)
}
