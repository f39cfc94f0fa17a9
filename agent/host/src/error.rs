//! Defines [`StepError`]: why a step failed, and what the operator can do about it.

use std::io;
use std::path::Path;

use crate::command::CommandError;
use model::error::{Diagnostic, Exit};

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
            io::ErrorKind::StorageFull => {
                "give the host a larger disk; a node grows /var at its next boot, and `kindling node disk NODE` shows its disk usage"
            }
            io::ErrorKind::ReadOnlyFilesystem => {
                "check the kernel log for disk errors (for a node: `kindling node dmesg NODE`); /etc and /var must be writable"
            }
            io::ErrorKind::PermissionDenied => "run the command as root",
            _ => "check the kernel log for disk errors (for a node: `kindling node dmesg NODE`)",
        };
        Self::transient(format!("cannot {what} {}: {error}", path.display()), remedy)
    }
}

impl Diagnostic for StepError {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        if self.retry { Exit::Failed } else { Exit::Config }
    }
}

impl From<CommandError> for StepError {
    fn from(error: CommandError) -> Self {
        let remedy = match &error {
            CommandError::Start { .. } => {
                "bake the image again with `kindling image build`: this binary is missing from the image"
            }
            CommandError::Timeout { .. } => {
                "check whether the node is starved of CPU or disk I/O; the operation is retried automatically"
            }
            CommandError::Ended { .. } | CommandError::Failed { .. } => {
                "see the error above; for the full log, run `kindling node logs NODE`"
            }
        };
        Self::transient(error.to_string(), remedy)
    }
}
