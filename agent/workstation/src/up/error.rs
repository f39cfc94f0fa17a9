//! Why a cluster cannot be brought up or down here, and what the operator can do about it.

use std::io;
use std::path::Path;

use host::CommandError;
use model::status::exit;

#[derive(Debug, thiserror::Error)]
pub enum UpError {
    #[error("{cause}\n  remedy: {remedy}")]
    Problem { cause: String, remedy: String },
    /// The cluster file is invalid; the text lists every error.
    #[error("{0}")]
    Cluster(String),
    #[error(
        "{0}\n  remedy: fix the error above and retry, or run `kindling down` to remove the partially created cluster"
    )]
    Command(#[from] CommandError),
    #[error(
        "interrupted before the nodes were powered on\n  remedy: run `kindling up` to resume, or `kindling down` to remove the cluster"
    )]
    Interrupted,
}

impl UpError {
    pub fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Problem { cause: cause.into(), remedy: remedy.into() }
    }

    pub fn file(what: &str, path: &Path, error: &io::Error) -> Self {
        let remedy = match error.kind() {
            io::ErrorKind::PermissionDenied => {
                "run the command as the user who started the cluster (root for nspawn containers)"
            }
            io::ErrorKind::StorageFull => {
                "free up disk space on that file system, or pass a different directory with --state"
            }
            io::ErrorKind::NotFound => "check the path",
            _ => "check the path and the disk",
        };
        Self::new(format!("cannot {what} {}: {error}", path.display()), remedy)
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Cluster(_) => exit::CONFIG,
            Self::Interrupted => exit::INTERRUPTED,
            Self::Problem { .. } | Self::Command(_) => exit::FAILED,
        }
    }
}
