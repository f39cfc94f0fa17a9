//! Locks a file or a directory exclusively with flock(2). The kernel releases the lock if its holder dies.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::poll::Poller;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Holds the lock until it is dropped.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Creates the file if it is missing. Returns `None` if another holder keeps the lock for longer than `timeout`.
    pub fn acquire(path: &Path, timeout: Duration) -> io::Result<Option<Self>> {
        let file = if path.is_dir() {
            File::open(path)
        } else {
            OpenOptions::new().create(true).append(true).open(path)
        }?;
        let poller = Poller::new(timeout, POLL_INTERVAL);
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Some(Self(file))),
                Err(TryLockError::WouldBlock) if poller.again() => {}
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    pub fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    /// Closing the file is not enough, because a child process shares it until that process calls execve(2).
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}
