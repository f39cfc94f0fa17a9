//! Implements `kindling run-controller`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::controller::{manifests, serving_certificates, tokens};
use crate::system::api::api_error;
use crate::system::config::{current_role, spec_of};
use crate::system::console::Lines;
use host::Host;
use host::api::admin_client::AdminClient;
use host::error::StepError;
use host::linux::Linux;
use model::role::{ControlPlaneRole, Mask, NodeSpec};

const INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const RESYNC_INTERVAL: Duration = Duration::from_secs(270);

pub fn run() -> ! {
    let _lines = Lines::new();
    std::thread::spawn(|| {
        let mut reported = BTreeSet::new();
        repeat("approve kubelet certificates", RETRY_INTERVAL, |client, _, role| {
            if !role.kubernetes.host.kubelet_certificates {
                client.host().sleep(INTERVAL);
                return Ok(());
            }
            serving_certificates::watch(client, &role.setup, &mut reported).map_err(api_error)
        })
    });
    std::thread::spawn(|| {
        repeat("delete bootstrap tokens", INTERVAL, |client, _, role| {
            match role.setup.delete_bootstrap_tokens {
                true => tokens::delete_used(client, &role.setup).map_err(api_error),
                false => Ok(()),
            }
        })
    });
    let mut next_resync = Instant::now();
    repeat("apply the manifests", INTERVAL, |client, spec, _| {
        let resync = Instant::now() >= next_resync;
        if resync {
            next_resync = Instant::now() + RESYNC_INTERVAL;
        }
        manifests::reconcile(client, spec, resync)
    })
}

/// Runs `task` with the node's current settings, for as long as the service runs. Logs each error once.
fn repeat(
    what: &str,
    interval: Duration,
    mut task: impl FnMut(&AdminClient<'_>, &NodeSpec, &ControlPlaneRole) -> Result<(), StepError>,
) -> ! {
    let (host, mut last_error, mut backoff) = (&Linux::default(), None, RETRY_INTERVAL);
    loop {
        let result = current_role(host).and_then(|file| spec_of(host, &file, false)).and_then(|spec| {
            let Some(role) = spec.control_plane() else { return Ok(()) };
            task(&AdminClient::own_first(host, &spec, role)?, &spec, role)
                .map_err(|error| StepError { cause: Mask::of(&spec).hide(&error.cause), ..error })
        });
        let error = result.err().map(|error| error.cause);
        if let Some(cause) = error.as_ref().filter(|_| error != last_error) {
            log::warn!("cannot {what}: {cause}");
        }
        backoff = if error.is_some() { INTERVAL.min(backoff * 3 / 2) } else { RETRY_INTERVAL };
        host.sleep(if error.is_some() { backoff } else { interval });
        last_error = error;
    }
}
