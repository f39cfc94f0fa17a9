//! Defines [`StepError`]: why a step failed, and what the operator can do about it.

use std::io;
use std::path::Path;

use crate::command::CommandError;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct StepError {
    pub cause: String,
    pub remedy: String,
    /// Whether a later retry can succeed without operator action.
    pub retry: bool,
}

impl StepError {
    /// An error that a retry may fix. The systemd unit retries it.
    pub fn transient(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into(), retry: true }
    }

    /// An error that a retry cannot fix. The operator must change something.
    pub fn permanent(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into(), retry: false }
    }

    pub fn file(what: &str, path: &Path, error: &io::Error) -> Self {
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull => "free space on that file system, or give the machine a larger disk",
            io::ErrorKind::ReadOnlyFilesystem => {
                "see the kernel's log for disk errors; /etc and /var must be writable"
            }
            io::ErrorKind::PermissionDenied => "only root may do that: run it as root",
            _ => "see the kernel's log for disk errors",
        };
        Self::transient(format!("cannot {what} {}: {error}", path.display()), remedy)
    }
}

impl From<CommandError> for StepError {
    fn from(error: CommandError) -> Self {
        let remedy = match &error {
            CommandError::Start { .. } => "the image lacks this program: bake it with `make image`",
            CommandError::Timeout { .. } => "the machine may be starved of CPU or disk; it is tried again",
            CommandError::Ended { .. } | CommandError::Failed { .. } => {
                "read the message above; `journalctl -b` has the whole of it"
            }
        };
        Self::transient(error.to_string(), remedy)
    }
}
