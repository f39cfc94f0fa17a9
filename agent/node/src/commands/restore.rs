//! Implements `kindling restore`, and the recovery of the other nodes after a restore.

use std::path::PathBuf;

use super::support::{failed, lock, spec_here};
use crate::backup::post_restore::{PendingRestore, apply_again};
use crate::backup::restore::Restore;
use host::error::StepError;
use host::exists;
use host::linux::Linux;
use model::paths::ROLE_FILE;
use model::role::NodeSpec;
use model::status::exit;

#[derive(Debug, clap::Args)]
#[group(id = "restore-options")]
pub struct RestoreOptions {
    /// A snapshot of `kindling snapshot list`, or a file that `etcdctl snapshot save` wrote
    snapshot: PathBuf,
    /// Do it; without this only print what would be done
    #[arg(long)]
    yes: bool,
    #[arg(long, default_value = ROLE_FILE)]
    role_file: PathBuf,
}

/// Restores etcd from a snapshot and returns the exit code. Without `--yes`, only prints what would be done.
pub fn restore(options: &RestoreOptions) -> u8 {
    let host = Linux::default();
    if matches!(exists(&host, &options.role_file), Ok(false)) {
        return failed(&StepError::permanent(
            format!("this host is not part of a cluster: {} does not exist", options.role_file.display()),
            "copy the snapshot to a control plane node or an external etcd node, and run the command there",
        ));
    }
    let spec = match spec_here(&options.role_file, &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let restore = Restore { host: &host, spec: &spec, snapshot: &options.snapshot };
    if !options.yes {
        return match restore.plan() {
            Ok(plan) => {
                println!("{plan}nothing was changed: add --yes to proceed");
                exit::USAGE
            }
            Err(error) => failed(&error),
        };
    }
    let Some(lock) = lock("restore") else { return exit::FAILED };
    let restored = restore.run(&mut |line| println!("waiting: {line}"));
    drop(lock);
    match restored.and_then(|()| apply_again(&host, &spec)) {
        Ok(()) => {
            println!(
                "cluster {} is restored, with {} as its only etcd member: boot the other etcd members with new disks",
                spec.cluster, spec.name
            );
            exit::DONE
        }
        Err(error) => failed(&error),
    }
}

/// Restarts this node's components if the cluster was restored from a snapshot on another node. Returns the
/// exit code, or `None` if no restore is pending.
pub fn recover_after_restore(host: &Linux, spec: &NodeSpec) -> Option<u8> {
    let restore = match PendingRestore::detect(host, spec) {
        Ok(pending) => pending?,
        Err(error) => return Some(failed(&error)),
    };
    let Some(lock) = lock("restore") else { return Some(exit::FAILED) };
    let started = restore.restart_components();
    drop(lock);
    Some(started.and_then(|()| apply_again(host, spec)).map_or_else(|error| failed(&error), |()| exit::DONE))
}
