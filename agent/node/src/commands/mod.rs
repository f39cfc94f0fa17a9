//! The commands of a node: their options, and the function that each runs.

pub mod apply;
pub mod certs;
pub mod import_images;
pub mod may_start;
pub mod plan;
pub mod reset;
pub mod restore;
pub mod slot;
pub mod snapshot;
pub mod status;
pub mod support;
pub mod upgrade_agent;

use std::path::{Path, PathBuf};

use crate::reset::Reset;
use model::paths::{CA_FILE, ROLE_FILE};
use model::status::exit;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Bring this machine up as its role file says (node)
    Apply {
        #[arg(default_value = ROLE_FILE)]
        role_file: PathBuf,
    },
    /// Show when each certificate of this machine ends and who renews it; or renew them (node)
    Certs(certs::Options),
    /// Take this machine out of its cluster, and remove what Kindling wrote on it (node)
    Reset {
        /// Do it; without this only print what would be done
        #[arg(long)]
        yes: bool,
        /// Reset only this machine, and ask no other machine of the cluster
        #[arg(long)]
        force: bool,
        /// An administrator's kubeconfig, to drain and remove a worker's Node
        #[arg(long)]
        kubeconfig: Option<PathBuf>,
        #[arg(default_value = ROLE_FILE)]
        role_file: PathBuf,
    },
    /// Begin the cluster anew with a snapshot of etcd, when its majority or its data is lost (node)
    Restore(restore::RestoreOptions),
    /// Import image archives in the background (run by the agent)
    #[command(hide = true)]
    ImportImages,
    /// Fail if this machine's cluster went on without it (run by kubelet.service and etcd.service)
    #[command(hide = true)]
    MayStart,
    /// Take part in an upgrade of the cluster (run by kindling-upgrade.service)
    #[command(hide = true)]
    TakeTurns,
    /// Tell keepalived whether this machine should hold the VIP (run by kindling-watcher.service)
    #[command(hide = true, alias = "watch-endpoint")]
    Watch,
}

impl Command {
    pub fn run(self) -> u8 {
        match self {
            Self::Apply { role_file } => apply::run(&role_file),
            Self::Certs(options) => certs::run(&options),
            Self::Reset { yes, force, kubeconfig, role_file } => {
                reset::reset(&Reset { force, kubeconfig, role_file }, yes)
            }
            Self::Restore(options) => restore::restore(&options),
            Self::ImportImages => import_images::import_images(),
            Self::MayStart => may_start::may_start(),
            Self::TakeTurns => {
                let _lines = crate::system::console::Lines::new();
                upgrade_agent::run_upgrade_agent()
            }
            Self::Watch => {
                let _lines = crate::system::console::Lines::new();
                match crate::vip::watch::run(Path::new(CA_FILE)) {
                    Ok(()) => exit::DONE,
                    Err(error) => {
                        eprintln!("kindling: {error}");
                        exit::FAILED
                    }
                }
            }
        }
    }
}
