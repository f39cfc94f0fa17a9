//! Implements `kindling restore`, and the recovery of the other nodes after a restore.

use std::path::PathBuf;

use super::support::{load_spec, lock, preview, require_node};
use crate::backup::pod_network;
use crate::backup::post_restore::{PendingRestore, apply_again};
use crate::backup::restore::Restore;
use crate::system::systemd::{self, Action};
use crate::system::{events, interrupt};
use host::Host;
use host::error::StepError;
use host::linux::Linux;
use model::error::{CliError, CliResult, Exit};
use model::paths::{ROLE_FILE, unit};
use model::role::NodeSpec;

#[derive(Debug, clap::Args)]
#[group(id = "restore-options")]
pub struct RestoreOptions {
    /// A snapshot file or directory; NODE:NAME or NODE:latest; or s3://BUCKET/PREFIX for the newest snapshot there
    #[arg(required_unless_present = "undo")]
    pub snapshot: Option<PathBuf>,
    /// Return to the etcd data from before the last restore, whether or not it has finished
    #[arg(long, conflicts_with_all = ["snapshot", "encryption_config", "role_file"])]
    pub undo: bool,
    /// Restore without asking for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Check the snapshot and print the steps; change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Restore a snapshot of another cluster, or of a Kubernetes version that the nodes may be unable to read
    #[arg(long, conflicts_with = "undo")]
    pub force: bool,
    /// The API server's encryption configuration at the time of the snapshot [default: encryption.yaml in the snapshot's directory]
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// On a node: the role file [default: /etc/kindling/role.toml]
    #[arg(long, value_name = "FILE")]
    pub role_file: Option<PathBuf>,
}

pub fn restore(options: &RestoreOptions) -> CliResult {
    let host = Linux::default();
    let remedy = "run the command in the directory that contains cluster.toml, or pass --cluster";
    let Some(snapshot) = &options.snapshot else {
        return Err(CliError::new(Exit::Usage, "--undo works only on a workstation", remedy));
    };
    let role_file = options.role_file.as_deref().unwrap_or(ROLE_FILE.as_ref());
    require_node(&host, role_file, remedy)?;
    let spec = load_spec(role_file, &host)?;
    let restore = Restore {
        host: &host,
        spec: &spec,
        snapshot,
        keys: options.encryption_config.as_deref(),
        fenced: &[],
    };
    if let Some(warning) = restore.check_origin(options.force)? {
        eprintln!("{warning}");
    }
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
        let restored =
            interrupt::take_lock(&host, "restore", &mut |line| println!("{line}")).and_then(|_lock| run());
        let restarted = host.run(&systemd::command(Action::QueueRestart, unit::AGENT));
        restored.and(restarted.map_err(StepError::from))?;
    }
    println!(
        "cluster {} is restored, with {} as its only etcd member. To make the other former etcd members rejoin, boot each of those nodes and run `kindling node rejoin NODE`, or give them new disks",
        spec.cluster, spec.name
    );
    Ok(Exit::Done)
}

/// Restarts this node's components if another node has restored the cluster from an etcd snapshot. Returns `true`
/// if such a restore was detected, or if the node is rebooting because a restore changed its pod CIDR.
pub fn recover_after_restore(host: &Linux, spec: &NodeSpec) -> Result<bool, StepError> {
    let Some(restore) = PendingRestore::detect(host, spec)? else {
        return pod_network::adapt_or_reboot(host, spec);
    };
    let lock = lock("restore")?;
    restore.restart_components()?;
    drop(lock);
    events::record(host, spec, "RestoreFollowed", "restarted the kubelet after the restore");
    apply_again(host, spec)?;
    Ok(true)
}
