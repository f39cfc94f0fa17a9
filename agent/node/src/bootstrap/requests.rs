//! Sends API requests from a control plane node once the cluster exists.

use super::reconcile::Context;
use host::api::admin_client::AdminClient;
use host::error::StepError;
use host::retry::{Reason, RetryPolicy, wait};

/// Returns an API client that connects through the endpoint or to any control plane node.
pub fn admin_client<'a>(cx: &Context<'a>) -> Result<AdminClient<'a>, StepError> {
    let role = cx.spec.control_plane().expect("only control plane nodes have API servers");
    AdminClient::new(cx.host, cx.spec, role)
}

/// Retries a request until it succeeds or the `ready` deadline expires. The API may be briefly unavailable just after
/// bootstrap, or while the etcd members of other control plane nodes are added or removed.
pub fn patiently<T, E: Into<Reason>>(
    cx: &mut Context<'_>,
    remedy: &str,
    ask: impl Fn() -> Result<T, E>,
) -> Result<T, StepError> {
    wait(cx.host, RetryPolicy::seconds(cx.spec.deadlines.ready), cx.waiting, || ask().into(), remedy)
}
