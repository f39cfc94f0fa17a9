//! Lets one command at a time change a cluster's secrets file, or render seeds from it.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::console;
use crate::project::files::FileError;
use host::atomic::directory_of;
use host::file_lock::FileLock;

const LOCK_TIMEOUT: Duration = Duration::from_secs(300);
/// Used only on a file system that cannot lock a directory, such as NFS.
const LOCK_FILE: &str = ".kindling.lock";

/// Holds the lock until it is dropped. A process must not acquire it twice.
pub struct Lock {
    _lock: Option<FileLock>,
}

impl Lock {
    /// Locks the directory of `secrets_file`. The file itself cannot be locked, because each change replaces it.
    pub fn acquire(secrets_file: &Path) -> Result<Self, FileError> {
        // Reading the secrets reports a missing file, and nothing can replace a pipe.
        let Some(resolved) = secrets_file.canonicalize().ok().filter(|path| path.is_file()) else {
            return Ok(Self { _lock: None });
        };
        let directory = directory_of(&resolved);
        let path = directory.to_owned();
        match wait(directory, directory).or_else(|_| wait(&directory.join(LOCK_FILE), directory)) {
            Ok(None) => Err(FileError::Locked { path }),
            Ok(lock) => Ok(Self { _lock: lock }),
            Err(source) => Err(FileError::Io { path, source }),
        }
    }
}

fn wait(path: &Path, directory: &Path) -> io::Result<Option<FileLock>> {
    if let Some(lock) = FileLock::acquire(path, Duration::from_secs(1))? {
        return Ok(Some(lock));
    }
    console::progress(format!(
        "waiting for another kindling command that has locked {}",
        directory.display()
    ));
    FileLock::acquire(path, LOCK_TIMEOUT)
}
