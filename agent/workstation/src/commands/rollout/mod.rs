//! Implements `kindling rollout`, which controls an upgrade, a configuration change or a rolling reboot.

mod history;
pub(super) mod rollback;

use std::net::SocketAddr;

use crate::client::node_api::Fleet;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::session::Session;
use crate::commands::ending::RolloutEnding;
use crate::commands::flags::rollout::OverrideFlags;
use crate::commands::flags::{ClusterAccess, CredentialFlag};
use crate::commands::upgraded_version;
use crate::console::Console;
use crate::project::cluster_file::Cluster;
use crate::upgrade::delivery::Delivery;
use crate::upgrade::resume::resume;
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
    /// List the past rollouts with their authors; this works without the Kubernetes API
    History,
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
}

impl Options {
    pub fn run(&self) -> CliResult {
        let common = &self.common;
        match &self.command {
            Command::Status => common.in_session(false, |session, _| Ok(session.status()?)),
            Command::Watch => {
                common.in_session(false, |session, cluster| watch(session, cluster, &common.fleet(), None))
            }
            Command::Pause(mode) => common.in_session(false, |session, _| Ok(session.pause(mode.dry_run)?)),
            Command::Abort(mode) => common.in_session(false, |session, _| Ok(session.abort(mode.dry_run)?)),
            Command::Resume { source, source_flags, overrides, mode } => {
                common.in_session(!mode.dry_run, |session, cluster| {
                    let overrides = &overrides.get();
                    let delivery = source_flags.delivery(common, overrides);
                    match resume(session, source.as_deref(), &delivery, overrides, mode.dry_run)? {
                        None => Ok(Exit::Done),
                        // This command may be serving the image to the nodes, so it cannot exit earlier.
                        Some(id) if source.is_some() => watch(session, cluster, &delivery.fleet, Some(&id)),
                        Some(_) => Ok(session.accepted()?),
                    }
                })
            }
            Command::History => history::print(&common.credential.connect(&common.access.file)?, common.json),
        }
    }
}

/// Follows the rollout `id`, or the current one, to its end.
fn watch(
    session: &Session,
    cluster: Option<&Cluster>,
    fleet: &Result<Fleet, String>,
    id: Option<&str>,
) -> CliResult {
    let state = session.upgrade_state()?;
    let ending = RolloutEnding::join(session, &state, cluster, fleet.as_ref().ok())?;
    Ok(ending.finish(&session.watch(id.or(Some(&state.upgrade_spec.plan.id)))?))
}
