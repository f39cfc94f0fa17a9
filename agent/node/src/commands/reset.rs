//! Implements `kindling reset`.

use std::path::PathBuf;

use super::support::{RoleFileFlag, lock, preview, require_node};
use crate::reset::Reset;
use crate::system::identity;
use crate::system::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use host::linux::Linux;
use host::role_file::{load, restore_keys};
use model::error::{CliError, CliResult, Exit};
use model::paths::unit;
use model::role::emulated;

#[derive(Debug, clap::Args)]
#[group(id = "reset-options")]
pub struct Options {
    /// Confirm the reset; without this flag, the command only prints what it would do
    #[arg(long)]
    yes: bool,
    /// Print what the reset would do; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Reset this node without contacting the cluster; its Node object and etcd membership are not removed
    #[arg(long)]
    force: bool,
    /// Continue although this node has the only copy of a volume, or the volumes cannot be listed
    #[arg(long)]
    abandon_volumes: bool,
    /// An admin kubeconfig; on a worker, the reset needs it to drain the node and delete the Node object
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    role_file: RoleFileFlag,
}

impl Options {
    pub fn run(self) -> CliResult {
        let host = Linux::default();
        let reset =
            Reset { force: self.force, kubeconfig: self.kubeconfig, role_file: self.role_file.path().into() };
        require_node(&host, &reset.role_file, "on a workstation, run `kindling node reset NODE`")?;
        if let Some(path) = &reset.kubeconfig {
            if !host::exists(&host, path)? {
                let cause = format!("the kubeconfig {} does not exist", path.display());
                return Err(CliError::new(Exit::Config, cause, "check the path passed to --kubeconfig"));
            }
            if reset.force {
                eprintln!(
                    "kindling: warning: --kubeconfig has no effect with --force: the Node is not drained or deleted"
                );
            }
        }
        let (spec, _) = load(&reset.role_file, &host)?;
        let spec = match identity::accepted(&host, spec.clone()) {
            // A forced reset contacts no cluster, so it needs no matching keys.
            Err(_) if reset.force => spec,
            accepted => accepted?,
        };
        let mut spec = emulated::suit(spec, host::emulated::here());
        // Ignore missing keys: an interrupted reset removed them, and the remaining reset steps do not need them.
        restore_keys(&mut spec, &host);
        for warning in reset.check_volumes(&spec, &host, self.abandon_volumes)? {
            eprintln!("kindling: {warning}");
        }
        if self.dry_run || !self.yes {
            return Ok(preview(&crate::reset::describe(&spec, &host, reset.force)?, self.dry_run));
        }
        // Stop the agent first. A running bootstrap holds the node lock, and would undo the reset.
        host.run(&systemd::command(Action::Stop, unit::AGENT)).map_err(StepError::from)?;
        let _lock = lock("reset")?;
        reset.run(&spec, &host, &mut |line| println!("{line}"))?;
        println!("{} has been reset; reboot to clear the firewall rules left by kube-proxy", spec.name);
        Ok(Exit::Done)
    }
}
