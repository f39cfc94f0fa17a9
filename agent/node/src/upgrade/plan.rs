//! The plan as this node reads it, and what both sides do while they wait.

use std::time::Duration;

use crate::step::ready::kubelet;
use host::Host;
use host::api::endpoint::endpoint_servers;
use host::api::read::OneServer;
use host::api::upgrade::{Known, read_as_anybody, read_as_node};
use host::error::StepError;
use host::kube::{Credentials, KubeError};
use host::retry::{Attempt, Patience, wait};
use model::role::NodeSpec;

/// The pause between two looks at the cluster.
pub const PAUSE: Duration = Duration::from_secs(2);
/// Seconds for which the API is asked again.
pub const API: u64 = 600;
/// The remedy after that time.
pub const UNANSWERED: &str = "`kindling status --cluster` on the workstation says which API server or load balancer fails; if none does, check this machine's network";

/// The upgrade, asked for as the kubelet, or as anybody where there is none; `None` where there is no upgrade, and where the API does not
/// say.
pub fn known(host: &dyn Host, spec: &NodeSpec) -> Option<Known> {
    let is_node = spec.kubernetes().is_some();
    let (server, credentials) = if is_node {
        kubelet(host, spec).ok()?
    } else {
        (endpoint_servers(host, spec).ok()?.into_iter().next()?, Credentials::Anonymous)
    };
    let api = OneServer { host, server, credentials, timeout: Duration::from_secs(10) };
    let known = if is_node { read_as_node(&api) } else { read_as_anybody(&api) };
    known.unwrap_or_else(|error| {
        if !matches!(error, KubeError::Unreachable { .. }) {
            log::warn!("{error}");
        }
        None
    })
}

/// Asks the API until it answers: control planes come and go meanwhile.
pub fn answered<T>(host: &dyn Host, ask: impl Fn() -> Result<T, StepError>) -> Result<T, StepError> {
    let attempt = || match ask() {
        Ok(answer) => Attempt::Ready(answer),
        Err(error) if error.retry => Attempt::not_yet(error.cause),
        Err(error) => Attempt::Never(error),
    };
    wait(host, Patience::seconds(API), &mut told, attempt, UNANSWERED)
}

/// Notes what is waited for in the journal.
pub fn told(what: &str) {
    log::info!("waiting: {what}");
}
