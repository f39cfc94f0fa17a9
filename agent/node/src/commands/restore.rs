//! Implements `kindling restore`, and the recovery of the other nodes after a restore.

use std::path::PathBuf;

use super::support::{load_spec, lock, preview, require_node, wait_for_lock};
use crate::backup::pod_cidr;
use crate::backup::post_restore::{PendingRestore, apply_again};
use crate::backup::restore::Restore;
use crate::system::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use host::linux::Linux;
use model::error::{CliResult, Exit};
use model::paths::{ROLE_FILE, unit};
use model::role::NodeSpec;

#[derive(Debug, clap::Args)]
#[group(id = "restore-options")]
pub struct RestoreOptions {
    /// A path shown by `kindling snapshot list`, or a file from `kindling snapshot fetch` or `etcdctl snapshot save`
    snapshot: PathBuf,
    /// Confirm the restore; without this flag, the steps are only printed
    #[arg(long)]
    yes: bool,
    /// Check the snapshot and print the steps; change nothing
    #[arg(long)]
    dry_run: bool,
    /// The API server's encryption configuration at the time of the snapshot [default: encryption.yaml in the snapshot's directory]
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,
    /// The role file
    #[arg(long, value_name = "FILE", default_value = ROLE_FILE)]
    role_file: PathBuf,
}

pub fn restore(options: &RestoreOptions) -> CliResult {
    let host = Linux::default();
    let remedy =
        "copy the snapshot to a control plane node or an external etcd node, and run the command there";
    require_node(&host, &options.role_file, remedy)?;
    let spec = load_spec(&options.role_file, &host)?;
    let restore = Restore {
        host: &host,
        spec: &spec,
        snapshot: &options.snapshot,
        keys: options.encryption_config.as_deref(),
    };
    if options.dry_run || !options.yes {
        return Ok(preview(&restore.plan()?, options.dry_run));
    }
    let run = || restore.run(&mut |line| println!("waiting: {line}"));
    if let Ok(lock) = lock("restore") {
        run()?;
        drop(lock);
        apply_again(&host, &spec)?;
    } else {
        // Run the pre-checks first, so that a refused restore interrupts nothing.
        restore.plan()?;
        interrupting_lock_holders(&host, run)?;
    }
    println!(
        "cluster {} is restored, with {} as its only etcd member. To make the other former etcd members rejoin, boot each of those nodes with a new disk",
        spec.cluster, spec.name
    );
    Ok(Exit::Done)
}

/// Stops the systemd units that may be holding the node lock, runs `work` with that lock, and restarts the agent.
///
/// Without etcd quorum, those units wait for the cluster indefinitely. Each of them is safe to interrupt.
fn interrupting_lock_holders(
    host: &Linux,
    work: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    println!(
        "another kindling command is blocking the restore: stopping the systemd services for the agent, etcd snapshots and certificate renewal"
    );
    let stop_and_work = || {
        for unit in [unit::AGENT, unit::SNAPSHOT, unit::CERTS] {
            host.run(&systemd::command(Action::Stop, unit))?;
        }
        let _lock = wait_for_lock(host, "restore")?;
        work()
    };
    let result = stop_and_work();
    let restarted = host.run(&systemd::command(Action::QueueRestart, unit::AGENT));
    result.and(restarted.map(drop).map_err(StepError::from))
}

/// Restarts this node's components if another node has restored the cluster from an etcd snapshot. Returns `true`
/// if such a restore was detected, or if the node is rebooting because a restore changed its pod CIDR.
pub fn recover_after_restore(host: &Linux, spec: &NodeSpec) -> Result<bool, StepError> {
    let Some(restore) = PendingRestore::detect(host, spec)? else {
        return pod_cidr::reboot_if_changed(host, spec);
    };
    let lock = lock("restore")?;
    restore.restart_components()?;
    drop(lock);
    apply_again(host, spec)?;
    Ok(true)
}
