//! Implements `kindling restore`, and the recovery of the other nodes after a restore.

use std::path::PathBuf;

use super::support::{load_spec, lock, preview, require_node};
use crate::backup::post_restore::{PendingRestore, apply_again};
use crate::backup::restore::Restore;
use host::error::StepError;
use host::linux::Linux;
use model::error::{CliResult, Exit};
use model::paths::ROLE_FILE;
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
    let restore = Restore { host: &host, spec: &spec, snapshot: &options.snapshot };
    if options.dry_run || !options.yes {
        return Ok(preview(&restore.plan()?, options.dry_run));
    }
    let lock = lock("restore")?;
    restore.run(&mut |line| println!("waiting: {line}"))?;
    drop(lock);
    apply_again(&host, &spec)?;
    println!(
        "cluster {} is restored, with {} as its only etcd member. To make the other former etcd members rejoin, boot each of those nodes with a new disk",
        spec.cluster, spec.name
    );
    Ok(Exit::Done)
}

/// Restarts this node's components if another node has restored the cluster from an etcd snapshot. Returns `true`
/// if such a restore was detected.
pub fn recover_after_restore(host: &Linux, spec: &NodeSpec) -> Result<bool, StepError> {
    let Some(restore) = PendingRestore::detect(host, spec)? else { return Ok(false) };
    let lock = lock("restore")?;
    restore.restart_components()?;
    drop(lock);
    apply_again(host, spec)?;
    Ok(true)
}
