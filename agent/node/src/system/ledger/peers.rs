//! Exchanges the ledger with the other control plane nodes, through their node API. This needs neither etcd nor Kubernetes.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::revoked::api_settings;
use super::store::{self, Stored};
use crate::system::control_planes;
use host::Host;
use host::error::StepError;
use host::kube::{Credentials, Method, Request, Server};
use model::ledger::sealed::{SealError, Sealed};
use model::ledger::summary::{KeyUse, Summary};
use model::node_api::authority::{Authority, find_secret, secret_of};
use model::node_api::call::{Call, View};
use model::role::NodeSpec;

/// Half of this time is spent on each node that is powered off, also while a cluster bootstraps.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(20);

fn seal_error(error: SealError) -> StepError {
    StepError::permanent(
        error.to_string(),
        "use this cluster's secrets file, and the Kindling version of the nodes' image",
    )
}

/// Merges a ledger from another control plane node or from a workstation, and returns the result.
pub fn receive(host: &dyn Host, spec: &NodeSpec, sealed: &Sealed) -> Result<Sealed, StepError> {
    let key = &spec.control_plane().ok_or_else(|| store::no_ledger(&spec.name))?.pki.ca_key;
    let other = sealed.open(key).map_err(seal_error)?;
    Sealed::new(&store::update(host, |stored| stored.ledger.merge(other))?.ledger, key).map_err(seal_error)
}

/// Exchanges the ledger with each reachable control plane node whose copy differs, and returns the result. A node that
/// is unreachable catches up later, so only a local failure is an error.
pub fn sync(host: &dyn Host, spec: &NodeSpec) -> Result<Stored, StepError> {
    let mut stored = store::load(host)?;
    let Some((role, settings)) = spec.control_plane().zip(api_settings(host)?) else { return Ok(stored) };
    let key = &role.pki.ca_key;
    let secret = find_secret(key, &settings.ca).unwrap_or_else(|| secret_of(key));
    let credential = Authority::new(&secret).and_then(|it| it.owner_credential(spec.name.clone()));
    let credentials = Credentials::Certificate(credential.map_err(|error| {
        StepError::transient(
            format!("cannot issue a credential for the node API: {error}"),
            "repeat the command",
        )
    })?);
    for address in control_planes::known(host, spec) {
        let peer = Peer {
            host,
            address,
            server: Server::at(&settings.client_cas(), address, settings.port),
            credentials: &credentials,
        };
        let own = stored.ledger.summary(KeyUse::default());
        let is_equal = |it: Summary| it.digest == own.digest && it.identity == own.identity;
        if peer.call::<Summary>(&Call::Get(View::Ledger), QUERY_TIMEOUT).is_none_or(is_equal) {
            continue;
        }
        let call = Call::MergeLedger(Sealed::new(&stored.ledger, key).map_err(seal_error)?);
        match peer.call::<Sealed>(&call, EXCHANGE_TIMEOUT).map(|it| it.open(key)) {
            Some(Ok(other)) => stored = store::update(host, |stored| stored.ledger.merge(other))?,
            Some(Err(error)) => log::warn!("ignoring the ledger of {address}: {error}"),
            None => {}
        }
    }
    Ok(stored)
}

struct Peer<'a> {
    host: &'a dyn Host,
    address: Ipv4Addr,
    server: Server,
    credentials: &'a Credentials,
}

impl Peer<'_> {
    fn call<T: DeserializeOwned>(&self, call: &Call, timeout: Duration) -> Option<T> {
        let (_, path, body) = call.encode();
        let body = serde_json::from_slice(&body).ok();
        let method = if body.is_some() { Method::Post } else { Method::Get };
        let request = Request { method, path: &path, body: body.as_ref() };
        let response = self.host.request(&self.server, self.credentials, &request, timeout);
        let text = response
            .inspect_err(|error| log::debug!("cannot exchange the ledger with {}: {error}", self.address));
        serde_json::from_str(&text.ok()?).ok()
    }
}
