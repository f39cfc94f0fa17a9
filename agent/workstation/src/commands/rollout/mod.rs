//! Implements `kindling rollout`, which controls an upgrade, a configuration change or a rolling reboot.

mod history;
pub(super) mod rollback;

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::client::node_api::Fleet;
use crate::client::rollout::missing_tools;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::session::Session;
use crate::commands::ending::RolloutEnding;
use crate::commands::flags::rollout::OverrideFlags;
use crate::commands::flags::{ClusterAccess, CredentialFlag};
use crate::commands::upgraded_version;
use crate::console::Console;
use crate::project::cluster_file::Cluster;
use crate::upgrade::delivery::Delivery;
use crate::upgrade::resume::{resume, watch_to_the_end};
use host::error::StepError;
use model::error::{CliResult, Exit};

#[derive(Debug, clap::Args)]
#[group(id = "rollout-options")]
pub struct Options {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(super) struct Common {
    /// Print the plan and each status as JSON, one object per line; all other text goes to standard error
    #[arg(long, global = true)]
    pub json: bool,
    #[command(flatten)]
    pub access: ClusterAccess,
    #[command(flatten)]
    credential: CredentialFlag,
}

impl Common {
    /// Runs `command`. If an upgrade has then finished, updates the cluster file, or says how to.
    pub fn in_session(
        &self,
        may_edit: bool,
        command: impl FnOnce(&Session, Option<&Cluster>) -> CliResult,
    ) -> CliResult {
        let (session, cluster) = &self.access.session(self.json)?;
        let exit = command(session, cluster.as_ref())?;
        // The cluster has its new version even if the verdict has a finding.
        if matches!(exit, Exit::Done | Exit::Failed) {
            upgraded_version::record(session, &self.access, cluster.as_ref(), may_edit);
        }
        Ok(exit)
    }

    /// Returns the client of the node API, or why there is none. An upgrade works without it.
    pub fn fleet(&self) -> Result<Fleet, String> {
        self.credential.connect(&self.access.file).map_err(|error| error.cause())
    }
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Control(Control),
    /// List the past rollouts with their authors; this works without the Kubernetes API
    History,
}

/// `kindling upgrade` has these subcommands too, as hidden aliases.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Control {
    /// Show the status of each node
    Status,
    /// Print each node's status changes until the rollout finishes or stops
    Watch,
    /// Pause the rollout; nodes finish their current tasks
    Pause(DryRun),
    /// Resume a paused or stopped rollout
    Resume {
        /// The directory or URL of an upgrade's image; needed if the image is no longer at its original location
        source: Option<String>,
        #[command(flatten)]
        source_flags: SourceFlags,
        #[command(flatten)]
        overrides: OverrideFlags,
        #[command(flatten)]
        mode: DryRun,
    },
    /// Cancel the rollout; nodes that have finished keep their change
    Abort(DryRun),
}

#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Print what would be done; change nothing
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct SourceFlags {
    /// The address and port on which to serve a local `update` directory to the nodes [default: a random port]
    #[arg(long, value_name = "ADDRESS:PORT", requires = "source")]
    listen: Option<SocketAddr>,
    /// A recent file from `kindling snapshot fetch`, to rely on if a control plane node's image cannot take snapshots
    #[arg(long, value_name = "FILE", requires = "source")]
    snapshot: Option<PathBuf>,
}

impl SourceFlags {
    pub fn delivery(&self, common: &Common, overrides: &Overrides) -> Delivery {
        Delivery {
            fleet: common.fleet(),
            skip: overrides.skip.clone(),
            console: Console { json: common.json },
            listen: self.listen,
        }
    }

    pub fn has_snapshot(&self) -> Result<bool, StepError> {
        self.snapshot.as_deref().map(missing_tools::check_snapshot).transpose().map(|it| it.is_some())
    }
}

impl Options {
    pub fn run(&self) -> CliResult {
        let Common { json, access, credential } = &self.common;
        match &self.command {
            Command::Control(control) => control.run(&self.common),
            Command::History => history::print(&credential.connect(&access.file)?, *json),
        }
    }
}

impl Control {
    pub fn run(&self, common: &Common) -> CliResult {
        let may_edit = matches!(self, Self::Resume { mode: DryRun { dry_run: false }, .. });
        common.in_session(may_edit, |session, cluster| match self {
            Self::Status => Ok(session.status()?),
            Self::Watch => {
                let fleet = common.fleet();
                let state = session.upgrade_state()?;
                let ending = RolloutEnding::join(session, &state, cluster, fleet.as_ref().ok())?;
                Ok(ending.finish(&session.watch(Some(&state.upgrade_spec.plan.id))?))
            }
            Self::Pause(mode) => Ok(session.pause(mode.dry_run)?),
            Self::Abort(mode) => Ok(session.abort(mode.dry_run)?),
            Self::Resume { source, source_flags, overrides, mode } => {
                let (overrides, has_snapshot) = (&overrides.get(), source_flags.has_snapshot()?);
                let delivery = source_flags.delivery(common, overrides);
                match resume(session, source.as_deref(), &delivery, overrides, mode.dry_run)? {
                    None => Ok(Exit::Done),
                    // This command may be serving the image to the nodes, so it cannot exit earlier.
                    Some(id) if source.is_some() => {
                        let ending = RolloutEnding::join(
                            session,
                            &session.upgrade_state()?,
                            cluster,
                            delivery.fleet.as_ref().ok(),
                        )?;
                        Ok(ending.finish(&watch_to_the_end(session, &id, has_snapshot)?))
                    }
                    Some(_) => Ok(session.accepted()?),
                }
            }
        })
    }
}
