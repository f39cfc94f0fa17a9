//! Defines the `kindling` subcommands that run on a node, and dispatches each subcommand to its implementation.

pub mod apply;
pub mod certs;
pub mod controller;
pub mod duties;
pub mod import_images;
mod maintain;
pub mod may_start;
pub mod plan;
pub mod reset;
pub mod restore;
pub mod serve_api;
pub mod slot;
pub mod snapshot;
pub mod status;
pub mod support;
pub mod trial;

use std::path::Path;

use crate::system::console::Lines;
use model::error::{CliError, CliResult, Exit};
use model::paths::CA_FILE;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the expiry dates of this node's certificates, or renew them
    #[command(
        after_help = "Examples:\n  kindling certs --expires-within 60d\n  kindling certs renew --force"
    )]
    Certs(certs::Options),
    /// Remove this node from its cluster, and delete the files that Kindling wrote
    #[command(
        after_help = "Examples:\n  kindling reset --dry-run\n  kindling reset --yes --kubeconfig admin.conf"
    )]
    Reset(reset::Options),
    /// Serve the node API (run by kindling-api.service)
    #[command(hide = true)]
    ServeApi,
    /// Run a change that an operator has requested through the node API (run by kindling-operation@.service)
    #[command(hide = true)]
    RunOperation { id: model::node_api::Id },
    /// Compare this node with a configuration (run by kindling-api.service)
    #[command(hide = true)]
    RunComparison { id: model::node_api::Id },
    /// Try the staged configuration, and revert it unless it is confirmed (run by kindling-trial.service)
    #[command(hide = true)]
    RunTrial {
        /// Only restore the files of an unconfirmed change (run by kindling-revert.service)
        #[arg(long)]
        at_boot: bool,
    },
    /// Approve kubelet certificates, delete used tokens and apply manifests (run by kindling-controller.service)
    #[command(hide = true)]
    RunController,
    /// Forward the journal to a syslog server (run by kindling-syslog.service)
    #[command(hide = true)]
    ForwardJournal,
    /// Import container image archives into containerd (run by `kindling apply`)
    #[command(hide = true)]
    ImportImages,
    /// Fail if this node must not start its kubelet or etcd member (run by kubelet.service and etcd.service)
    #[command(hide = true)]
    MayStart,
    /// Perform this node's periodic duties, and its tasks in a rollout (run by kindling-upgrade.service)
    #[command(hide = true)]
    Maintain {
        /// Wait up to a minute for a rollout to start; ignored on workers
        #[arg(long)]
        wait: bool,
    },
    /// Resume the API server and start the kubelet if `maintain` was killed in a task (run by kindling-upgrade.service)
    #[command(hide = true)]
    AfterMaintain,
    /// Report to keepalived whether this host should own the VIP (run by kindling-watcher.service)
    #[command(hide = true)]
    Watch,
}

impl Command {
    pub fn run(self) -> CliResult {
        match self {
            Self::Certs(options) => certs::run(&options),
            Self::Reset(options) => options.run(),
            Self::ServeApi => serve_api::serve(),
            Self::RunOperation { id } => serve_api::run_operation(&id),
            Self::RunComparison { id } => serve_api::run_comparison(&id),
            Self::RunTrial { at_boot } => trial::run(at_boot),
            Self::RunController => controller::run(),
            Self::ForwardJournal => {
                let _lines = Lines::new();
                crate::syslog::run(&host::linux::Linux::default());
                Ok(Exit::Done)
            }
            Self::ImportImages => import_images::import_images(),
            Self::MayStart => may_start::may_start(),
            Self::Maintain { wait } => {
                let _lines = Lines::new();
                maintain::run(wait)
            }
            Self::AfterMaintain => {
                let _lines = Lines::new();
                let host = host::linux::Linux::default();
                crate::rollout::etcd_leader::resume_apiserver(&host);
                crate::rollout::node::kubelet_guard::recover(&host)?;
                Ok(Exit::Done)
            }
            Self::Watch => {
                let _lines = Lines::new();
                crate::vip::watch::run(Path::new(CA_FILE)).map_err(|error| {
                    CliError::new(
                        Exit::Failed,
                        error.to_string(),
                        "wait for systemd to restart kindling-watcher.service",
                    )
                })?;
                Ok(Exit::Done)
            }
        }
    }
}
