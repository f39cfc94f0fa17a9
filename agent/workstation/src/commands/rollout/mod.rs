//! Implements `kindling rollout`, which controls an upgrade, a configuration change or a rolling reboot.

mod history;

use crate::client::rollout::session::Session;
use crate::commands::flags::rollout::OverrideFlags;
use crate::commands::flags::{ClusterAccess, CredentialFlag};
use crate::commands::upgrade::DryRun;
use crate::upgrade::resume::resume;
use host::error::StepError;
use model::error::{CliResult, Exit};

#[derive(Debug, clap::Args)]
#[group(id = "rollout-options")]
pub struct Options {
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
        overrides: OverrideFlags,
        #[command(flatten)]
        mode: DryRun,
    },
    /// Cancel the rollout; nodes that have finished keep their change
    Abort(DryRun),
    /// List the past rollouts with their authors; this works without the Kubernetes API
    History(CredentialFlag),
}

impl Options {
    pub fn run(&self) -> CliResult {
        let in_session = |work: &dyn Fn(&Session) -> Result<Exit, StepError>| {
            Ok(work(&self.access.session(self.json)?.0)?)
        };
        match &self.command {
            Command::Status => in_session(&|it| it.status()),
            Command::Watch => in_session(&|it| it.watch_to_the_end(None)),
            Command::Pause(mode) => in_session(&|it| it.pause(mode.dry_run)),
            Command::Resume { overrides, mode } => {
                in_session(&|it| resume(it, None, &overrides.get(), false, mode.dry_run))
            }
            Command::Abort(mode) => in_session(&|it| it.abort(mode.dry_run)),
            Command::History(credential) => {
                history::print(&credential.connect(&self.access.file)?, self.json)
            }
        }
    }
}
