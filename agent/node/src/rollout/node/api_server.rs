//! Waits for this node's API server after its manifest has changed.

use std::time::Duration;

use crate::system::api::log_wait;
use host::Host;
use host::api::admin_client::administrator;
use host::api::read::{OneServer, Reader};
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, RetryPolicy, wait};
use model::ports::API_SERVER;
use model::role::{ControlPlaneRole, NodeSpec};

const START_TIMEOUT_SECS: u64 = 600;

/// Waits until this node's API server is ready.
pub fn wait_until_ready(host: &dyn Host, spec: &NodeSpec, role: &ControlPlaneRole) -> Result<(), StepError> {
    let api = OneServer {
        host,
        server: Server::at(&spec.ca, spec.address(), API_SERVER),
        credentials: administrator(host, spec, role)?,
        timeout: Duration::from_secs(5),
    };
    let attempt = || api.check_ready().map_err(|error| format!("the API server is not ready: {error}"));
    let remedy = "run `kindling node containers NODE` and `kindling node logs NODE --container kube-apiserver` to find out why the API server does not start";
    wait(host, RetryPolicy::quick(START_TIMEOUT_SECS), &mut log_wait, || Attempt::from(attempt()), remedy)
}
