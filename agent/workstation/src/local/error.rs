//! Defines why a local cluster cannot start or stop, and the remedy.

use std::io;
use std::path::Path;

use host::CommandError;
use model::error::{Diagnostic, Exit};
use model::text::input::Report;

#[derive(Debug, thiserror::Error)]
pub enum UpError {
    #[error("{cause}")]
    Problem { cause: String, remedy: String },
    /// The cluster file is invalid.
    #[error(transparent)]
    Cluster(#[from] Box<Report>),
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error("interrupted before the nodes were powered on")]
    Interrupted,
}

impl UpError {
    pub fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Problem { cause: cause.into(), remedy: remedy.into() }
    }

    pub fn no_seeds(seeds: &Path, missing: &str) -> Self {
        Self::new(
            format!("cannot read these seed files in {}: {missing}", seeds.display()),
            "generate the seeds with `kindling render`, and pass their directory with --seeds",
        )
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
}

impl Diagnostic for UpError {
    fn remedy(&self) -> Option<String> {
        Some(match self {
            Self::Problem { remedy, .. } => remedy.clone(),
            Self::Cluster(_) => return None,
            Self::Command(_) => {
                "fix the error above and retry, or run `kindling down` to remove the partially created cluster".into()
            }
            Self::Interrupted => "run `kindling up` to resume, or `kindling down` to remove the cluster".into(),
        })
    }

    fn exit(&self) -> Exit {
        match self {
            Self::Cluster(_) => Exit::Config,
            Self::Interrupted => Exit::Interrupted,
            Self::Problem { .. } | Self::Command(_) => Exit::Failed,
        }
    }
}
