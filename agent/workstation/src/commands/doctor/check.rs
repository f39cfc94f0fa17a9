//! The result of one check.

use std::path::Path;

use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};
use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Ok,
    /// The task is possible, but slower or with fewer options.
    Warning,
    Error,
}

#[derive(Debug, Serialize)]
pub struct Check {
    /// Scripts match on this value.
    pub id: String,
    pub state: State,
    pub message: String,
    pub remedy: Option<String>,
}

impl Check {
    /// The remedy is dropped if the state is `Ok`.
    pub fn new(id: &str, state: State, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            state,
            message: message.into(),
            remedy: (state != State::Ok).then(|| remedy.into()),
        }
    }

    /// Checks the file system that has or will have `directory`. `flag` selects another directory.
    pub fn disk(id: &str, directory: &Path, needed_gib: u64, flag: &str) -> Self {
        let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(".".as_ref());
        let (shown, elsewhere) =
            (directory.display(), format!("pass {flag} with a directory on another file system"));
        let disk = match statfs(existing) {
            Ok(disk) => disk,
            Err(error) => {
                return Self::new(id, State::Error, format!("cannot inspect {shown}: {error}"), elsewhere);
            }
        };
        let free = (disk.blocks_available() * disk.block_size() as u64) >> 30;
        if free >= needed_gib && disk.filesystem_type() == OVERLAYFS_SUPER_MAGIC {
            return Self::new(
                id,
                State::Warning,
                format!("{shown} is on overlayfs, which cannot hold other overlay mounts"),
                elsewhere,
            );
        }
        let state = if free >= needed_gib { State::Ok } else { State::Error };
        Self::new(
            id,
            state,
            format!("{shown} has {free} GiB free and needs about {needed_gib} GiB"),
            format!("free disk space, or {elsewhere}"),
        )
    }
}
