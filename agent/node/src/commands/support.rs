//! What the commands share: loading the role file, taking the node lock, and reporting an error.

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

/// Takes the machine's lock for `kindling COMMAND`, or prints why it cannot. Each command that changes the machine has the
/// lock while it runs: the agent's run, a renewal of certificates, a reset. It is not waited for.
pub fn lock(command: &str) -> Option<Flock<File>> {
    let lock = lock_at(Path::new(LOCK), command);
    lock.inspect_err(|error| eprintln!("kindling: {error}\n  remedy: {}", error.remedy)).ok()
}

/// Prints why a command failed and what helps, and returns its exit code.
pub fn failed(error: &StepError) -> u8 {
    eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
    if error.retry { exit::FAILED } else { exit::CONFIG }
}

/// This machine's spec for a command; or the exit code, after every error in the role file was printed.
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

/// As [`lock`], for the commands of timers, which wait for it: timers that are overdue all elapse at once, and the next try of a renewal
/// would be a day later.
pub fn wait_for_lock(host: &dyn Host, command: &str) -> Result<Flock<File>, StepError> {
    await_lock(host, Path::new(LOCK), command, &mut |line| eprintln!("waiting: {line}"))
}
