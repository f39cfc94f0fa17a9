//! Requests of a control plane to the API, once the cluster is there.

use super::reconcile::Context;
use host::api::admin_client::AdminClient;
use host::error::StepError;
use host::retry::{Reason, RetryPolicy, wait};

/// A client of the API through the endpoint, or any control plane.
pub fn admin_client<'a>(cx: &Context<'a>) -> Result<AdminClient<'a>, StepError> {
    let role = cx.spec.control_plane().expect("only control planes have API servers");
    AdminClient::new(cx.host, cx.spec, role)
}

/// Repeats a request until it has an answer. The API may be silent for a moment: it was just made, or the other control
/// planes' etcd members come and go.
pub fn patiently<T, E: Into<Reason>>(
    cx: &mut Context<'_>,
    remedy: &str,
    ask: impl Fn() -> Result<T, E>,
) -> Result<T, StepError> {
    wait(cx.host, RetryPolicy::seconds(cx.spec.deadlines.ready), cx.waiting, || ask().into(), remedy)
}
