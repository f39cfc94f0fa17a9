//! Defines the flags that limit the pace of any rollout.

use std::time::Duration;

use super::plan::RolloutOptions;
use model::text::duration::{self, DurationError};
use model::window::Window;

#[derive(Debug, clap::Args)]
pub struct Pace {
    /// The number of workers to change at the same time; only workers in the same zone are changed together
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    workers: u16,
    /// How long a node's drain may take before the rollout stops; rounded up to whole minutes
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = drain_timeout)]
    drain_timeout: Duration,
    /// How long a changed node may fail its health checks before it reverts and the rollout stops; rounded up to whole minutes
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = health_timeout)]
    pub health_timeout: Duration,
    /// A maintenance window, in UTC, in which a node may start its change; may be repeated [default: any time]
    #[arg(long = "window", value_name = "[DAYS ]HH:MM-HH:MM")]
    windows: Vec<Window>,
}

impl Pace {
    pub(super) fn options(&self) -> RolloutOptions {
        let [drain, health_timeout] =
            [self.drain_timeout, self.health_timeout].map(|it| it.as_secs().div_ceil(60));
        RolloutOptions { workers: self.workers.into(), drain, health_timeout, windows: self.windows.clone() }
    }
}

fn drain_timeout(text: &str) -> Result<Duration, DurationError> {
    duration::parse_within(text, Duration::from_secs(1)..Duration::from_secs(24 * 3600))
}

/// The limit keeps the checks within the two-hour timeout of the node's task.
fn health_timeout(text: &str) -> Result<Duration, DurationError> {
    duration::parse_within(text, Duration::from_secs(1)..Duration::from_secs(3601))
}
