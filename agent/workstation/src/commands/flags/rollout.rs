//! The flags of the commands that start or resume a rollout.

use std::time::Duration;

use super::{ClusterAccess, CredentialFlag};
use crate::client::node_api::Fleet;
use crate::client::rollout::RolloutOptions;
use crate::client::rollout::launch::Launch;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::refusal::Refusal;
use crate::client::rollout::workers::Workers;
use crate::commands::prompt::confirm_rollout;
use crate::console::{self, Console};
use model::error::CliError;
use model::text::duration::{self, DurationError};
use model::window::Window;

#[derive(Debug, clap::Args)]
pub struct Pace {
    /// The number of workers of one zone to change at the same time. With a percentage of all workers, such as 10%, the number starts at 1, and doubles after each healthy round
    #[arg(long, value_name = "N", default_value = "1")]
    workers: Workers,
    /// How long a node's drain may take before the rollout stops; rounded up to whole minutes
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = drain_timeout)]
    pub drain_timeout: Duration,
    /// How long a changed node may fail its health checks before it reverts and the rollout stops; rounded up to whole minutes
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = health_timeout)]
    pub health_timeout: Duration,
    /// A maintenance window, in UTC, in which a node may start its change; may be repeated [default: any time]
    #[arg(long = "window", value_name = "[DAYS ]HH:MM-HH:MM")]
    windows: Vec<Window>,
}

impl Pace {
    pub fn options(&self) -> RolloutOptions {
        let [drain, health_timeout] =
            [self.drain_timeout, self.health_timeout].map(|it| it.as_secs().div_ceil(60));
        RolloutOptions { workers: self.workers, drain, health_timeout, windows: self.windows.clone() }
    }
}

fn drain_timeout(text: &str) -> Result<Duration, DurationError> {
    duration::parse_within(text, Duration::from_secs(1)..Duration::from_secs(24 * 3600))
}

/// The limit keeps the checks within the two-hour timeout of the node's task.
fn health_timeout(text: &str) -> Result<Duration, DurationError> {
    duration::parse_within(text, Duration::from_secs(1)..Duration::from_secs(3601))
}

#[derive(Debug, clap::Args)]
pub struct OverrideFlags {
    /// Leave this worker unchanged; `apply` and `reboot` also accept a load balancer or an external etcd node; may be repeated
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    /// Drain this node by deleting its pods, ignoring their PodDisruptionBudgets; may be repeated
    #[arg(long, value_name = "NODE")]
    force_drain: Vec<String>,
}

impl OverrideFlags {
    pub fn get(&self) -> Overrides {
        Overrides { skip: self.skip.clone(), force_drain: self.force_drain.clone() }
    }
}

#[derive(clap::Args)]
pub struct LaunchFlags {
    #[command(flatten)]
    pub access: ClusterAccess,
    #[command(flatten)]
    pub credential: CredentialFlag,
    /// Do not prompt for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Print the plan and each status update as JSON, one object per line; all other text goes to standard error
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub pace: Pace,
    #[command(flatten)]
    overrides: OverrideFlags,
}

impl LaunchFlags {
    /// For a command that starts a rollout as one of its steps.
    pub fn with_default_pace(access: ClusterAccess, skip: Vec<String>, yes: bool, json: bool) -> Self {
        let matches = <Self as clap::Args>::augment_args(clap::Command::new("")).get_matches_from([""]);
        let defaults =
            <Self as clap::FromArgMatches>::from_arg_matches(&matches).expect("every flag is optional");
        Self { access, yes, json, overrides: OverrideFlags { skip, force_drain: Vec::new() }, ..defaults }
    }

    pub fn is_given(&self) -> bool {
        self.access.is_given()
            || self.credential.is_given()
            || self.yes
            || self.json
            || !self.overrides.skip.is_empty()
            || !self.overrides.force_drain.is_empty()
            || !self.pace.windows.is_empty()
    }

    pub fn console(&self) -> Console {
        Console { json: self.json }
    }

    pub fn connect<'f>(&self, fleet: &'f Fleet) -> Result<Launch<'f>, CliError> {
        let (session, _) = self.access.session(self.json).inspect_err(|_| {
            console::note("`kindling apply --direct NODE` and `kindling reboot NODE --direct` work without the Kubernetes API");
        })?;
        Launch::new(session, fleet, self.pace.options(), self.overrides.get())
    }

    pub fn confirm(&self) -> bool {
        confirm_rollout(self.yes, self.console())
    }
}

pub fn print_checks(refusals: &[Refusal], warnings: &[String]) {
    refusals.iter().for_each(console::error);
    warnings.iter().for_each(console::warn);
}
