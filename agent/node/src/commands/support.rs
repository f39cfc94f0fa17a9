//! Helpers that the node commands share: the `--role-file` flag, loading the role file, and taking the node lock (a
//! file lock that lets only one command change the node at a time).

use std::path::{Path, PathBuf};

use crate::system::identity;
use crate::system::lock::{await_lock, lock_at};
use host::error::StepError;
use host::file_lock::FileLock;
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
}

impl RoleFileFlag {
    /// Returns the role file path that was passed on the command line, if any.
    pub fn explicit_path(&self) -> Option<&Path> {
        self.role_file.as_deref()
    }

    pub fn path(&self) -> &Path {
        self.explicit_path().unwrap_or(Path::new(ROLE_FILE))
    }
}

/// Fails if the role file does not exist. This stops a node command that is run on a workstation by mistake.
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
        CliError::new(
            Exit::Config,
            format!("the role file {path} does not exist"),
            "check the path passed to --role-file",
        )
    })
}

/// Takes the node lock, a file lock that lets only one command change the node at a time. Fails at once if the lock is
/// already held. `command` is the name of the `kindling` subcommand that requests the lock.
///
/// Every command that changes the node holds this lock, for example the node bootstrap, a certificate renewal or a
/// reset.
pub fn lock(command: &str) -> Result<FileLock, StepError> {
    lock_at(Path::new(LOCK), command)
}

/// Takes the node lock like [`lock`], but waits if another command holds the lock.
///
/// Commands started by systemd timers use this function, because overdue timers all fire at once and compete for the
/// lock. Without the wait, a certificate renewal could fail and would not be retried until the next day.
pub fn wait_for_lock(host: &dyn Host, command: &str) -> Result<FileLock, StepError> {
    await_lock(host, Path::new(LOCK), command, &mut |line| eprintln!("waiting: {line}"))
}

/// Loads this node's spec from the role file.
pub fn load_spec(role_file: &Path, host: &dyn Host) -> Result<NodeSpec, CliError> {
    let (spec, _) = load_here(role_file, host)?;
    Ok(emulated::suit(identity::accepted(host, spec)?, host::emulated::here()))
}

/// Prints `plan`, which describes what a destructive command would do.
///
/// Call this only if the operator did not pass `--yes`. Returns the success exit code if `dry_run` is set, and the exit
/// code for a usage error otherwise.
pub fn preview(plan: &str, dry_run: bool) -> Exit {
    if dry_run {
        println!("{plan}{DRY_RUN}");
        Exit::Done
    } else {
        println!("{plan}nothing was changed: add --yes to proceed");
        Exit::Usage
    }
}
