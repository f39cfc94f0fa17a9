//! The boot phases that finish or revert an interrupted operation.

use std::time::Duration;

use super::context::{Boot, Next, PhaseResult};
use crate::backup::{fence, rejoin, restore};
use crate::rollout::node::{fallback, version_switch};
use crate::system::api::log_wait;
use crate::system::certificates::renewal;
use crate::system::{address_conflict, status_record};
use host::error::StepError;
use model::status::State;

const MAX_RETRY_DELAY: Duration = Duration::from_secs(3);

pub(super) fn restore_previous_slot(boot: &mut Boot<'_>) -> PhaseResult {
    fallback::restore_slot(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn switch_version(boot: &mut Boot<'_>) -> PhaseResult {
    version_switch::finish(boot.host)?;
    Ok(Next::Continue)
}

/// Adds jitter after a failure. Otherwise all nodes of an overloaded cluster would retry at the same time.
pub(super) fn delay_retry(boot: &mut Boot<'_>) -> PhaseResult {
    if status_record::load(boot.host).is_ok_and(|it| it.is_some_and(|it| it.state == State::Failed)) {
        boot.host.sleep(MAX_RETRY_DELAY.mul_f64(boot.host.random()));
    }
    Ok(Next::Continue)
}

/// Recovers from an interrupted certificate renewal, because the next renewal may be a day away.
pub(super) fn restore_certificates(boot: &mut Boot<'_>) -> PhaseResult {
    renewal::restore_certs(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn restore_manifests(boot: &mut Boot<'_>) -> PhaseResult {
    version_switch::restore_manifests(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn finish_restore(boot: &mut Boot<'_>) -> PhaseResult {
    if let Some(spec) = &boot.accepted {
        restore::finish(boot.host, spec, &mut log_wait).map_err(|error| StepError {
            cause: format!("cannot finish the pending snapshot restore: {error}"),
            ..error
        })?;
    }
    Ok(Next::Continue)
}

pub(super) fn check_fence(boot: &mut Boot<'_>) -> PhaseResult {
    fence::check(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn check_address(boot: &mut Boot<'_>) -> PhaseResult {
    if let Some(spec) = &boot.accepted {
        address_conflict::check(boot.host, spec)?;
    }
    Ok(Next::Continue)
}

pub(super) fn finish_rejoin(boot: &mut Boot<'_>) -> PhaseResult {
    if let Some(spec) = &boot.accepted {
        rejoin::finish(boot.host, spec, &mut log_wait)?;
    }
    Ok(Next::Continue)
}
