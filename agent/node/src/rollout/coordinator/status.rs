//! Writes the upgrade's phase and status message to the cluster, and stops an upgrade that stays blocked.

use host::api::admin_client::AdminClient;
use host::api::control_planes::set_leaving;
use host::api::upgrade::{UpgradeState, set_blocked_since, set_status, update};
use host::error::StepError;
use model::upgrade::Phase;

use super::cluster_view::retryable;
use super::context::End;
use super::{cordon, probe};

/// How long failing health checks or failing API requests may block an upgrade. After this time, the upgrade stops.
pub const MAX_BLOCKED_MINUTES: u64 = 30;

/// Writes the status that `kindling rollout status` shows.
pub struct StatusWriter<'a> {
    pub client: &'a AdminClient<'a>,
    /// The upgrade state that the coordinator read at the start of the current poll.
    pub upgrade_state: &'a UpgradeState,
}

impl StatusWriter<'_> {
    pub fn set(&self, phase: Phase, message: &str) -> Result<(), StepError> {
        if (self.upgrade_state.phase, self.upgrade_state.message.as_str()) == (phase, message) {
            return Ok(());
        }
        if phase == Phase::Stopped {
            cordon::release_all_nodes(self.client);
        }
        log::info!("upgrade status: {phase:?}: {message}");
        update(self.client, &set_status(phase, message)).map_err(retryable)
    }

    /// Marks the upgrade as done or as stopped.
    pub fn end(&self, phase: Phase, message: &str) -> Result<Option<End>, StepError> {
        // Let proxies route to all API servers again: a node whose task failed may still serve requests.
        set_leaving(self.client, None).map_err(retryable)?;
        if let Err(error) = probe::delete_pods(self.client, None) {
            log::warn!("cannot delete the probe pods: {error}");
        }
        self.set(phase, message)?;
        Ok(Some(End::Over))
    }

    /// Records whether the upgrade is blocked now. Returns `true` if the upgrade has been blocked without interruption
    /// for more than [`MAX_BLOCKED_MINUTES`].
    pub fn track_blocked(&self, is_blocked: bool) -> Result<bool, StepError> {
        let (state, now) = (self.upgrade_state, self.client.host().wall_clock());
        let since = is_blocked.then(|| state.blocked_since.unwrap_or(now).max(state.upgrade_spec.since));
        if since != state.blocked_since {
            update(self.client, &set_blocked_since(since)).map_err(retryable)?;
        }
        Ok(since.is_some_and(|since| now.saturating_sub(since) > MAX_BLOCKED_MINUTES * 60))
    }

    /// Returns for how long the upgrade has been blocked without interruption.
    pub fn blocked_secs(&self) -> u64 {
        self.upgrade_state
            .blocked_since
            .map_or(0, |since| self.client.host().wall_clock().saturating_sub(since))
    }

    /// Shows an error of the coordinator in the upgrade status. For example, an admission webhook may reject a cordon.
    ///
    /// Stops the upgrade if it has been blocked for more than [`MAX_BLOCKED_MINUTES`]. Until then, returns the error.
    pub fn report_error(&self, error: StepError) -> Result<Option<End>, StepError> {
        if !self.track_blocked(true)? {
            self.set(self.upgrade_state.phase, &format!("retrying after an error: {}", error.cause))?;
            return Err(error);
        }
        // The API may be rejecting this write too, which must not keep the upgrade from stopping.
        if let Err(error) = set_leaving(self.client, None) {
            log::warn!("cannot resume routing traffic to all API servers: {error}");
        }
        let message =
            format!("the coordinator kept failing for {MAX_BLOCKED_MINUTES} minutes: {}", error.cause);
        self.set(Phase::Stopped, &message)?;
        Ok(Some(End::Over))
    }
}
