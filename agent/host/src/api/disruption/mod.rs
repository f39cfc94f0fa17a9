//! The one rule for disrupting pods, which drains and key rotations share.
//!
//! 1. A pod is evicted only if something recreates it. Any other pod stays on a node that returns.
//! 2. A workload loses an available pod only while it lacks fewer replicas than it tolerates.
//! 3. Nothing waits for a replica that only the end of the disruption can start.
//!
//! The API server enforces the disruption budgets of evicted pods. Apart from reading a [`Snapshot`], this module is
//! pure, so a repeated command decides as the first one did, and a dry run can make a [`Prediction`].

mod placement;
mod prediction;
mod restart;
mod snapshot;
#[cfg(test)]
mod tests;
mod verdict;

pub use placement::Placement;
pub use prediction::{Absence, Departure, Effect, Prediction, Reason};
pub use restart::{EVICT_ANNOTATION, ROLL_ANNOTATION, Restart, Step};
pub use snapshot::{Replicas, Snapshot, Workload};
pub use verdict::{Caution, Hold, Occasion, Verdict};
