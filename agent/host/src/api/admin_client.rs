//! A control plane as a client of its cluster. It holds the CAs' keys, so it issues itself the short-lived
//! certificates that it asks with: for the API as an administrator, for etcd as a client.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use crate::api::endpoint::endpoint_servers;
use crate::error::StepError;
use crate::kube::{Credentials, KubeError, Method, Request, Server};
use crate::{Host, date};
use model::pki::{self, Leaf, Pair};
use model::ports::API_SERVER;
use model::role::{ControlPlaneRole, NodeSpec};

/// The life of an issued certificate: longer than the longest deadline, a day.
const CERTIFICATE_VALIDITY: time::Duration = time::Duration::days(2);
/// The timeout of each request.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// A client certificate and its key as [`Credentials`], signed by `ca`.
pub fn client_certificate(
    host: &dyn Host,
    ca: &Pair,
    common_name: &str,
    organization: Option<&str>,
) -> Result<Credentials, StepError> {
    Ok(Credentials::Certificate(issue(host, ca, common_name, organization)?.in_one()))
}

fn issue(
    host: &dyn Host,
    ca: &Pair,
    common_name: &str,
    organization: Option<&str>,
) -> Result<Pair, StepError> {
    let leaf = Leaf { common_name, organization, names: &[], server: false, life: CERTIFICATE_VALIDITY };
    pki::issue(ca, &leaf, date(host)).map_err(|error| {
        StepError::permanent(
            error.to_string(),
            "render the seeds again: the CA key in the role file cannot sign certificates",
        )
    })
}

/// Issues an administrator's certificate and key for this control plane node.
pub fn administrator_pair(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<Pair, StepError> {
    issue(host, &spec.authority(role), &format!("kindling:{}", spec.name), Some("system:masters"))
}

/// The credentials of an administrator, with a name that audit logs show.
pub fn administrator(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<Credentials, StepError> {
    Ok(Credentials::Certificate(administrator_pair(host, spec, role)?.in_one()))
}

/// A client of the API through the endpoint or, where that does not answer, through any control plane.
#[derive(Clone)]
pub struct AdminClient<'a> {
    host: &'a dyn Host,
    servers: Vec<Server>,
    /// The place of the one that answered last: it is asked first, as one that is off costs a deadline each time.
    /// Clones share it.
    last: Rc<Cell<usize>>,
    credentials: Credentials,
    fence: Option<Fence<'a>>,
}

/// Fails where this machine may change nothing any more, as it has lost a lease.
pub type Fence<'a> = &'a dyn Fn() -> Result<(), StepError>;

impl<'a> AdminClient<'a> {
    pub fn new(host: &'a dyn Host, spec: &NodeSpec, role: &ControlPlaneRole) -> Result<Self, StepError> {
        let mut servers = endpoint_servers(host, spec).unwrap_or_default();
        let others = role.peers.iter().copied().chain([spec.address()]);
        servers.extend(others.map(|address| Server::at(&spec.ca, address, API_SERVER)));
        Ok(Self::with(host, servers, administrator(host, spec, role)?))
    }

    /// A client that tries `servers` in order, with existing credentials.
    pub fn with(host: &'a dyn Host, servers: Vec<Server>, credentials: Credentials) -> Self {
        Self { host, servers, last: Rc::default(), credentials, fence: None }
    }

    /// A client that asks this machine's own API server first, as the endpoint and the other control planes may be off.
    pub fn own_first(
        host: &'a dyn Host,
        spec: &NodeSpec,
        role: &ControlPlaneRole,
    ) -> Result<Self, StepError> {
        let mut client = Self::new(host, spec, role)?;
        // The last one of them is this machine's.
        client.servers.rotate_right(1);
        Ok(client)
    }

    /// The same client, which asks `fence` right before each change.
    pub fn fenced(&self, fence: Fence<'a>) -> Self {
        Self { fence: Some(fence), ..self.clone() }
    }

    pub fn host(&self) -> &'a dyn Host {
        self.host
    }

    /// Watches `path` on the server that responded last; see [`Host::watch`].
    pub fn watch(
        &self,
        path: &str,
        timeout: Duration,
        on_event: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), KubeError> {
        let server = self.servers.get(self.last.get()).ok_or_else(no_address)?;
        self.host.watch(server, &self.credentials, path, timeout, on_event)
    }

    /// Sends a GET request and returns the response body.
    pub fn get(&self, path: &str) -> Result<String, KubeError> {
        self.send(&Request::get(path))
    }

    /// Returns the response of the first server that responds. A client error (HTTP 4xx) counts as a response.
    pub(super) fn send(&self, request: &Request<'_>) -> Result<String, KubeError> {
        let mut last_error = no_address();
        let (before, from_last) = self.servers.split_at(self.last.get());
        for (index, server) in (self.last.get()..).zip(from_last).chain((0..).zip(before)) {
            // For each server anew: one that is silent takes a third of the lease's life.
            if let Some(fence) = self.fence.filter(|_| request.method != Method::Get) {
                fence().map_err(|lost| KubeError::Client(lost.cause))?;
            }
            match self.host.request(server, &self.credentials, request, TIMEOUT) {
                // This server is not ready, or lacks its etcd: another one may answer.
                Err(error) if error.status().is_none_or(|s| s >= 500) => last_error = error,
                answer => {
                    self.last.set(index);
                    return answer;
                }
            }
        }
        Err(last_error)
    }
}

fn no_address() -> KubeError {
    KubeError::Client("the cluster endpoint does not resolve to any address".into())
}
