//! The boot phases that follow the ledger.

use super::context::{Boot, Next, PhaseResult};
use super::report;
use crate::reconfigure::catch_up::{self, CaughtUp};
use crate::rollout::state::client;
use crate::system::config::rejected;
use crate::system::facts::Facts;
use crate::system::ledger::revoked;
use crate::system::reconcile::{Cause, reconcile};
use crate::system::{files, identity, status_record};
use host::Host;
use host::api::admin_client::AdminClient;
use host::api::revocations;
use host::error::StepError;
use host::role_file::load_here;
use model::file_spec::FileSpec;
use model::paths::PAST_BOOT;
use model::role::{NodeSpec, emulated};

pub const CATCH_UP: &str = "catch-up";

pub(super) fn catch_up(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() && identity::check(boot.host, boot.spec()).is_ok() {
        let spec = emulated::suit(boot.spec().clone(), boot.facts().emulated);
        let result = adopt(boot.host, &spec, boot.facts());
        mark_past_boot(boot.host)?;
        boot.caught_up = result?;
    }
    Ok(Next::Continue)
}

fn mark_past_boot(host: &dyn Host) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(PAST_BOOT, "")).map(drop)
}

fn adopt(host: &dyn Host, spec: &NodeSpec, facts: &Facts) -> Result<CaughtUp, StepError> {
    catch_up::run(host, spec, facts).map_err(|error| StepError {
        cause: format!("cannot adopt the applied configuration: {error}"),
        ..error
    })
}

/// Repeats the phase [`CATCH_UP`] on a running node, and records or clears its warning. The caller must hold the node
/// lock.
pub fn catch_up_again(host: &dyn Host, spec: &NodeSpec, facts: &Facts) -> Result<CaughtUp, StepError> {
    let result = mark_past_boot(host).and_then(|()| adopt(host, spec, facts));
    let warning =
        result.as_ref().err().map(|error| report::masked(host, Some(spec), CATCH_UP, error.clone()));
    warn("update the status record", status_record::set_warning(host, CATCH_UP, warning));
    result
}

pub(super) fn reload_settings(boot: &mut Boot<'_>) -> PhaseResult {
    match boot.caught_up {
        CaughtUp::Unchanged => {}
        CaughtUp::Changed => boot.spec = Some(load_here(boot.role_file, boot.host).map_err(rejected)?.0),
        CaughtUp::NeedsReboot => return boot.reboot_to_use("the applied configuration"),
    }
    Ok(Next::Continue)
}

fn warn(action: &str, result: Result<(), StepError>) {
    if let Err(error) = result {
        log::warn!("cannot {action}: {error}");
    }
}

/// Brings the cluster's objects, or this node's list of revoked credentials, in line with the ledger. A failure is only
/// logged, because a periodic duty repeats this once a minute.
pub fn update_cluster(host: &dyn Host, spec: &NodeSpec) {
    let Some(role) = spec.control_plane() else {
        return warn("read the revoked credentials", learn_revocations(host, spec));
    };
    let client = AdminClient::own_first(host, spec, role);
    warn(
        "reconcile the cluster's objects",
        client.and_then(|it| reconcile(&it, spec, Cause::Check, &mut |_| Ok(()))),
    );
}

fn learn_revocations(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if revoked::api_settings(host)?.is_none() {
        return Ok(());
    }
    // A load balancer or an etcd node is ready before the cluster is.
    match client(host, spec).ok().and_then(|api| revocations::read(&api, &spec.ca).ok()) {
        Some(ids) => revoked::add(host, &ids),
        None => Ok(()),
    }
}
