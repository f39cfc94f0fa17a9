//! Helps bootstrap steps on a control plane node send Kubernetes API requests once the cluster exists.

use super::reconcile::Context;
use crate::system::api::API_SERVER_DOWN_REMEDY;
use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};

/// Returns a Kubernetes admin client that connects through the control plane endpoint or directly to any control plane
/// node.
pub fn admin_client<'a>(cx: &Context<'a>) -> Result<AdminClient<'a>, StepError> {
    let role = cx.spec.control_plane().expect("the admin client should only be used on a control plane node");
    AdminClient::new(cx.host, cx.spec, role)
}

/// Retries a Kubernetes API request until it succeeds or a timeout expires. `[deadlines] ready` in cluster.toml sets
/// the timeout.
///
/// The API may be briefly unavailable just after bootstrap, or while the etcd members of other control plane nodes are
/// added or removed.
pub fn retry_api<T, E: Into<Reason>>(
    cx: &mut Context<'_>,
    remedy: &str,
    request: impl Fn() -> Result<T, E>,
) -> Result<T, StepError> {
    wait(cx.host, RetryPolicy::seconds(cx.spec.deadlines.ready), cx.waiting, || request().into(), remedy)
}

/// Like [`retry_api`], for writes that only the holder of `lock` may send.
///
/// `request` receives a fenced client. The retries stop as soon as the Lease is lost.
pub fn retry_under_lease<T>(
    cx: &mut Context<'_>,
    client: &AdminClient<'_>,
    lock: &Lock<'_>,
    request: impl Fn(&AdminClient<'_>) -> Result<T, KubeError>,
) -> Result<T, StepError> {
    let check = || lock.check();
    let attempt = || match request(&client.fenced(&check)) {
        Ok(value) => Attempt::Ready(value),
        Err(error) => check().map_or_else(Attempt::Never, |()| Attempt::not_yet(error)),
    };
    wait(cx.host, RetryPolicy::seconds(cx.spec.deadlines.ready), cx.waiting, attempt, API_SERVER_DOWN_REMEDY)
}
