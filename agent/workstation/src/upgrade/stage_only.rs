//! Runs the additional pre-check of `kindling upgrade --stage-only`.

use super::plan::ClusterState;
use crate::client::rollout::refusal::{Refusal, in_progress};
use model::upgrade::State;

/// Replacing a stopped upgrade would make it impossible to resume or roll back.
pub fn refusal(before: &ClusterState<'_>) -> Option<Refusal> {
    let stopped =
        before.last.filter(|it| it.state() == State::Stopped && it.upgrade_spec.plan.changes_image());
    stopped.map(|it| in_progress(&it.upgrade_spec.plan))
}
