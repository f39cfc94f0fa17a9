//! Provides the helpers that the commands share: loading the role file, taking the node lock, and reporting an error.

use std::fs::File;
use std::path::Path;

use nix::fcntl::Flock;

use crate::system::identity;
use crate::system::lock::{await_lock, lock_at};
use host::Host;
use host::error::StepError;
use host::role_file::load_here;
use model::paths::LOCK;
use model::role::{NodeSpec, emulated};
use model::status::exit;

/// Takes the node lock for `kindling COMMAND` without waiting, or prints why it cannot.
///
/// Every command that changes the node holds this lock, for example an agent run, a certificate renewal or a reset.
pub fn lock(command: &str) -> Option<Flock<File>> {
    let lock = lock_at(Path::new(LOCK), command);
    lock.inspect_err(|error| eprintln!("kindling: {error}\n  remedy: {}", error.remedy)).ok()
}

/// Prints the error and its remedy, and returns the matching exit code.
pub fn failed(error: &StepError) -> u8 {
    eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
    if error.retry { exit::FAILED } else { exit::CONFIG }
}

/// Loads this node's spec from the role file. On failure, prints every error and returns the exit code.
pub fn spec_here(role_file: &Path, host: &dyn Host) -> Result<NodeSpec, u8> {
    match load_here(role_file, host) {
        Ok((spec, _)) => {
            let spec = identity::accepted(host, spec).map_err(|error| failed(&error))?;
            Ok(emulated::suit(spec, host::emulated::here()))
        }
        Err(report) => {
            eprintln!("{report}");
            Err(exit::CONFIG)
        }
    }
}

/// Like [`lock`], but waits for the lock. Commands that timers start use this, because overdue timers all
/// fire at once, and a failed certificate renewal is not retried until the next day.
pub fn wait_for_lock(host: &dyn Host, command: &str) -> Result<Flock<File>, StepError> {
    await_lock(host, Path::new(LOCK), command, &mut |line| eprintln!("waiting: {line}"))
}
