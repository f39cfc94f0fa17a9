//! Provides what the commands share: the `--role-file` flag, loading the role file, and taking the node lock.

use std::fs::File;
use std::path::{Path, PathBuf};

use nix::fcntl::Flock;

use crate::system::identity;
use crate::system::lock::{await_lock, lock_at};
use host::error::StepError;
use host::role_file::load_here;
use host::{Host, exists};
use model::error::{CliError, Exit};
use model::paths::{LOCK, ROLE_FILE};
use model::role::{NodeSpec, emulated};
use model::text::output::DRY_RUN;

#[derive(Debug, clap::Args)]
pub struct RoleFileFlag {
    /// The role file [default: /etc/kindling/role.toml]
    #[arg(long, value_name = "FILE")]
    role_file: Option<PathBuf>,
    /// The released spelling of `--role-file`.
    #[arg(hide = true, conflicts_with = "role_file", value_name = "ROLE_FILE")]
    positional_role_file: Option<PathBuf>,
}

impl RoleFileFlag {
    /// The role file on the command line, if any.
    pub fn named(&self) -> Option<&Path> {
        self.role_file.as_deref().or(self.positional_role_file.as_deref())
    }

    pub fn path(&self) -> &Path {
        self.named().unwrap_or(Path::new(ROLE_FILE))
    }
}

/// Fails if this host has no role file, so that a command for a node never reports on a workstation instead.
pub fn require_node(host: &dyn Host, role_file: &Path, remedy: &str) -> Result<(), CliError> {
    if exists(host, role_file)? {
        return Ok(());
    }
    let path = role_file.display();
    Err(if role_file == Path::new(ROLE_FILE) {
        CliError::new(
            Exit::Config,
            format!("this host is not a Kindling node: {path} does not exist"),
            remedy,
        )
    } else {
        CliError::new(Exit::Config, format!("the role file {path} does not exist"), "check the path")
    })
}

/// Takes the node lock for `kindling COMMAND` without waiting.
///
/// Every command that changes the node holds this lock, for example an agent run, a certificate renewal or a reset.
pub fn lock(command: &str) -> Result<Flock<File>, StepError> {
    lock_at(Path::new(LOCK), command)
}

/// Like [`lock`], but waits for the lock. Commands that timers start use this, because overdue timers all
/// fire at once, and a failed certificate renewal is not retried until the next day.
pub fn wait_for_lock(host: &dyn Host, command: &str) -> Result<Flock<File>, StepError> {
    await_lock(host, Path::new(LOCK), command, &mut |line| eprintln!("waiting: {line}"))
}

/// Loads this node's spec from the role file.
pub fn spec_here(role_file: &Path, host: &dyn Host) -> Result<NodeSpec, CliError> {
    let (spec, _) = load_here(role_file, host)?;
    Ok(emulated::suit(identity::accepted(host, spec)?, host::emulated::here()))
}

/// The error for a failure of `Facts::gather`.
pub fn no_facts(error: std::io::Error) -> StepError {
    StepError::transient(
        format!("cannot gather facts about this node: {error}"),
        "check the node's console for kernel errors, then reboot the node",
    )
}

/// Prints what a destructive command would do. Without `--dry-run`, the operator has forgotten `--yes`, which is a usage
/// error.
pub fn preview(plan: &str, dry_run: bool) -> Exit {
    if dry_run {
        println!("{plan}{DRY_RUN}");
        Exit::Done
    } else {
        println!("{plan}nothing was changed: add --yes to proceed");
        Exit::Usage
    }
}
