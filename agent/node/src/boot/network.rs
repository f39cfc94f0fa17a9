//! The boot phases that start the peer server and wait for the node's address.

use std::time::Duration;

use super::context::{Boot, Next, PhaseResult};
use crate::system::api::log_wait;
use crate::system::dhcp;
use crate::system::facts::facts_error;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::ports::WAITING_ROOM as PEER_SERVER_PORT;

const ADDRESS_TIMEOUT_SECONDS: u64 = 60;

pub(super) fn start_peer_server(boot: &mut Boot<'_>) -> PhaseResult {
    if let Some(spec) = &boot.accepted {
        boot.environment.start_peer_server(spec).map_err(|error| {
            let cause = format!(
                "cannot start the peer server on port {PEER_SERVER_PORT}: {error}. Other nodes query that server to check whether this node already belongs to a cluster"
            );
            let remedy = format!(
                "run `kindling node network NODE` to find what uses port {PEER_SERVER_PORT}, and remove it"
            );
            StepError::transient(cause, remedy)
        })?;
    }
    Ok(Next::Continue)
}

/// Ignores a timeout, because preflight reports a missing lease.
pub(super) fn wait_for_dhcp(boot: &mut Boot<'_>) -> PhaseResult {
    let host = boot.host;
    if let Some(spec) = boot.spec.as_mut().filter(|spec| spec.network.address.is_dhcp()) {
        let attempt = || {
            host::dhcp::lease(host, spec)
                .map_or_else(|| Attempt::not_yet(dhcp::no_lease(spec)), Attempt::Ready)
        };
        spec.lease =
            wait(host, RetryPolicy::seconds(ADDRESS_TIMEOUT_SECONDS), &mut log_wait, attempt, "").ok();
    }
    Ok(Next::Continue)
}

/// Collects the information that is needed to plan the bootstrap steps. Waits for a static address to appear on a
/// network interface, and ignores a timeout, because preflight reports a missing address.
pub(super) fn gather_facts(boot: &mut Boot<'_>) -> PhaseResult {
    let spec = boot.spec();
    let mut facts = boot.environment.gather_facts(spec).map_err(facts_error)?;
    if !spec.network.address.is_dhcp() && facts.interface_of(spec.address()).is_none() {
        let address = spec.address();
        let attempt = || match boot.environment.gather_facts(spec) {
            Ok(current) => {
                facts = current;
                match facts.interface_of(address) {
                    Some(_) => Attempt::Ready(()),
                    None => Attempt::not_yet(format!("no network interface has the address {address} yet")),
                }
            }
            Err(error) => Attempt::not_yet(error.to_string()),
        };
        let policy =
            RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(ADDRESS_TIMEOUT_SECONDS) };
        let _ = wait(boot.host, policy, &mut log_wait, attempt, "");
    }
    boot.facts = Some(facts);
    Ok(Next::Continue)
}
