//! Raises the number of workers that change at the same time, as more of them have proved healthy.

use super::{NodeStatus, Plan, Ramp};
use crate::config::FirstVersion;
use crate::config::change::Class;
use crate::role::types::RoleName;

/// The maximum number of workers that apply a change of the class [`Class::Reload`] at the same time, unless the plan
/// allows more. One worker must have succeeded first.
const MAX_PARALLEL_RELOADS: usize = 32;

impl Ramp {
    pub fn up_to(max_workers: usize) -> Self {
        Self { version: FirstVersion, max_workers: max_workers.max(1) }
    }
}

impl Plan {
    /// Returns how many workers may change at the same time, once `healthy` workers have changed and passed their checks.
    /// `are_reloads` says whether all remaining changes have the class [`Class::Reload`].
    pub fn worker_limit(&self, healthy: usize, are_reloads: bool) -> usize {
        let limit = self.ramp.map_or(self.workers, |ramp| ramp.max_workers.min(1 << (healthy + 1).ilog2()));
        if are_reloads && healthy > 0 { limit.max(MAX_PARALLEL_RELOADS) } else { limit }
    }

    /// Returns the arguments of [`Self::worker_limit`]. A worker that already had the image has proved nothing.
    pub fn worker_progress(&self, members: &[NodeStatus]) -> (usize, bool) {
        let included = members.iter().filter(|it| it.role == RoleName::Worker && self.includes(&it.name));
        let (changed, left): (Vec<_>, Vec<_>) = included.partition(|it| it.is_upgraded(self));
        let is_proved = |it: &&&NodeStatus| it.report(self).is_some() && it.assignment(self).is_none();
        (
            changed.iter().filter(is_proved).count(),
            left.iter().all(|it| self.class_of(&it.name) == Class::Reload),
        )
    }
}
