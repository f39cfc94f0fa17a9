//! Starts, watches and controls rollouts: upgrades, configuration changes and rolling reboots.
//!
//! A rollout is a signed plan in a ConfigMap. The nodes carry out the plan, so it continues if the command exits.

pub mod estimate;
pub mod launch;
pub mod live;
mod node_policy;
pub mod overrides;
mod progress;
pub mod refusal;
mod report;
pub mod rounds;
pub mod session;
mod stall;
pub mod status;
pub mod store;
pub mod unhealthy;
pub mod watch;
pub mod workers;

use time::OffsetDateTime;

use model::window::Window;

/// The operator's limits on the pace of the rollout.
#[derive(Clone)]
pub struct RolloutOptions {
    pub workers: workers::Workers,
    /// The drain timeout of each node, in minutes.
    pub drain: u64,
    /// How long a rebooted node may take to pass its health checks, in minutes.
    pub health_timeout: u64,
    pub windows: Vec<Window>,
}

/// Converts `time` to seconds since the Unix epoch.
pub fn seconds(time: OffsetDateTime) -> u64 {
    time.unix_timestamp().try_into().unwrap_or(0)
}
