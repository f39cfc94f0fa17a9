//! Finishes a configuration change: confirms its generation, and updates the objects that follow from it.

use super::cluster_view::ClusterView;
use super::context::{Coordinator, End};
use super::status::StatusWriter;
use crate::system::config::{current_role, spec_of};
use crate::system::ledger::{peers, rollouts};
use crate::system::reconcile::{Cause, reconcile};
use host::error::StepError;
use model::upgrade::{CLUSTER_STEP, Phase};

const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

impl Coordinator<'_> {
    /// Updates the cluster-wide objects after every node has committed the change. Safe to repeat.
    pub(super) fn update_cluster_objects(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
    ) -> Result<(), StepError> {
        let host = self.host;
        // `self.spec` may predate this node's own change.
        let spec = &spec_of(host, &current_role(host)?, host::emulated::here())?;
        // Another node may have confirmed an earlier generation without reaching this node.
        peers::sync(host, spec)?;
        view.lock.keep()?;
        if view.upgrade_state.upgrade_spec.plan.rotation().is_none() {
            rollouts::confirm(host, view.upgrade_state)?;
        }
        let cause = Cause::Apply(&view.upgrade_state.upgrade_spec.plan, view.lock);
        reconcile(view.client, spec, cause, &mut |text| {
            status.set(Phase::Running, &format!("{CLUSTER_STEP}{text}"))
        })
    }

    /// Reports an error of [`Self::update_cluster_objects`], and stops the rollout if errors outlast the health timeout.
    /// A manifest may fail at first, for example until its webhook has started.
    pub(super) fn retry_or_stop(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        error: &StepError,
    ) -> Result<Option<End>, StepError> {
        view.lock.check()?;
        let is_over_limit = status.track_blocked(true)?;
        if is_over_limit
            || view
                .upgrade_state
                .upgrade_spec
                .plan
                .health_timeout
                .is_some_and(|minutes| status.blocked_secs() >= minutes * 60)
        {
            return status.end(
                Phase::Stopped,
                &format!(
                    "all nodes have been changed, but the last step has failed: {}; {}",
                    error.cause, error.remedy
                ),
            );
        }
        status.set(Phase::Running, &format!("{CLUSTER_STEP}retrying: {}", error.cause))?;
        self.host.sleep(RETRY_INTERVAL);
        Ok(None)
    }
}
