//! Lets one command at a time change a cluster's secrets file, or render seeds from it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::console;
use crate::project::files::FileError;
use host::atomic::directory_of;

const LOCK_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Used only on a file system that cannot lock a directory, such as NFS.
const LOCK_FILE: &str = ".kindling.lock";

/// Holds the lock until it is dropped. A process must not acquire it twice.
pub struct Lock {
    _file: Option<File>,
}

impl Lock {
    /// Locks the directory of `secrets_file`. The file itself cannot be locked, because each change replaces it.
    pub fn acquire(secrets_file: &Path) -> Result<Self, FileError> {
        // Reading the secrets reports a missing file, and nothing can replace a pipe.
        let Some(resolved) = secrets_file.canonicalize().ok().filter(|path| path.is_file()) else {
            return Ok(Self { _file: None });
        };
        let directory = directory_of(&resolved);
        let lock_file = || OpenOptions::new().create(true).append(true).open(directory.join(LOCK_FILE));
        let locked = File::open(directory).and_then(|file| wait(file, directory));
        let locked = locked.or_else(|error| match error.kind() {
            io::ErrorKind::TimedOut => Err(error),
            _ => wait(lock_file()?, directory),
        });
        let path = directory.to_owned();
        match locked {
            Ok(file) => Ok(Self { _file: Some(file) }),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(FileError::Locked { path }),
            Err(source) => Err(FileError::Io { path, source }),
        }
    }
}

fn wait(file: File, directory: &Path) -> io::Result<File> {
    let (start, mut is_reported) = (Instant::now(), false);
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) if start.elapsed() >= LOCK_TIMEOUT => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Err(TryLockError::WouldBlock) => std::thread::sleep(POLL_INTERVAL),
        }
        if start.elapsed() >= Duration::from_secs(1) && !std::mem::replace(&mut is_reported, true) {
            console::progress(format!(
                "waiting for another kindling command that has locked {}",
                directory.display()
            ));
        }
    }
}
