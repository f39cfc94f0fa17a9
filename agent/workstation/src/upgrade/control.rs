//! Implements `kindling rollout`, which controls an upgrade, a configuration change or a rolling reboot.

use super::command::DryRun;
use super::overrides::Overrides;
use super::session::Session;
use crate::access::ClusterAccess;
use crate::survey::connect_to_sign;
use model::error::CliResult;

#[derive(Debug, clap::Args)]
#[group(id = "rollout-options")]
pub struct ControlOptions {
    #[command(subcommand)]
    command: Command,
    /// Print each status as JSON, one object per line
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    access: ClusterAccess,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show the status of each node
    Status,
    /// Print each node's status changes until the rollout finishes or stops
    Watch,
    /// Pause the rollout; nodes finish their current tasks
    Pause(DryRun),
    /// Resume a paused or stopped rollout
    Resume {
        #[command(flatten)]
        overrides: Overrides,
        #[command(flatten)]
        mode: DryRun,
    },
    /// Cancel the rollout; nodes that have finished keep their change
    Abort(DryRun),
}

impl ControlOptions {
    pub fn run(&self) -> CliResult {
        let (kube, _, key) = &connect_to_sign(&self.access)?;
        let session = Session { kube, key, json: self.json };
        Ok(match &self.command {
            Command::Status => session.status(),
            Command::Watch => session.watch_to_the_end(),
            Command::Pause(mode) => session.pause(mode.dry_run),
            Command::Resume { overrides, mode } => session.resume(None, None, overrides, mode.dry_run),
            Command::Abort(mode) => session.abort(mode.dry_run),
        }?)
    }
}
