//! Provides the node lock: a file lock that allows only one `kindling` command at a time to change this node.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use host::Host;
use host::error::StepError;
use host::file_lock::FileLock;
use host::retry::{Attempt, RetryPolicy, wait};

/// How long a periodic command, such as a snapshot or a certificate renewal, waits for the node lock.
const LOCK_TIMEOUT_SECS: u64 = 600;
const LOCK_HELD_REMEDY: &str = "wait for the command that holds the node lock to finish, then retry. Commands started by a systemd unit or timer are retried automatically";

pub fn await_lock(
    host: &dyn Host,
    path: &Path,
    command: &str,
    waiting: &mut dyn FnMut(&str),
) -> Result<FileLock, StepError> {
    let attempt = || match lock_at(path, command) {
        Ok(lock) => Attempt::Ready(lock),
        Err(error) => Attempt::not_yet(error.cause),
    };
    wait(host, RetryPolicy::seconds(LOCK_TIMEOUT_SECS), waiting, attempt, LOCK_HELD_REMEDY)
}

pub fn lock_at(path: &Path, command: &str) -> Result<FileLock, StepError> {
    match FileLock::acquire(path, Duration::ZERO).map_err(|error| StepError::file("open", path, &error))? {
        Some(lock) => {
            // Record this command's name in the lock file. The name is used only in the error message of a command
            // that finds the lock held, so ignore write errors.
            let _ = lock.file().set_len(0).and_then(|()| lock.file().write_all(command.as_bytes()));
            Ok(lock)
        }
        None => {
            let holder = std::fs::read_to_string(path).unwrap_or_default();
            Err(StepError::transient(
                format!(
                    "`kindling {holder}` is running and holds the node lock, so `kindling {command}` must wait"
                ),
                LOCK_HELD_REMEDY,
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_exclusive_and_error_reports_the_holder() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        let renewal = lock_at(&path, "certs renew").expect("the lock should be free");
        let error = lock_at(&path, "reset").expect_err("the renewal should hold the lock");
        assert!(
            error.retry
                && error.cause.starts_with("`kindling certs renew` is running and holds the node lock"),
            "{error}"
        );
        drop(renewal);
        let reset = lock_at(&path, "reset").expect("the lock should be free again");
        let error = lock_at(&path, "apply").expect_err("the reset should hold the lock");
        assert!(error.cause.starts_with("`kindling reset` is running and holds the node lock"), "{error}");
        drop(reset);
    }

    #[test]
    fn await_lock_succeeds_after_release_and_times_out_otherwise() {
        let host = host::fake::Fake::new();
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        let mut snapshot = lock_at(&path, "snapshot now").ok();
        let mut ends_it = |line: &str| {
            assert!(line.starts_with("`kindling snapshot now` is running and holds the node lock"), "{line}");
            snapshot = None;
        };
        let _renewal =
            await_lock(&host, &path, "certs renew", &mut ends_it).expect("the lock should be released");
        let error =
            await_lock(&host, &path, "snapshot now", &mut |_| ()).expect_err("the lock should be held");
        assert!(error.retry && error.cause.ends_with("must wait (waited 600 s)"), "{error}");
    }
}
