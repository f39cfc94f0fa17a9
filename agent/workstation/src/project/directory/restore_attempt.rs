//! Records an unfinished restore, so that `kindling restore --undo` does not undo an earlier restore in its place.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::console;
use crate::project::files;
use model::config::FirstVersion;
use model::error::{CliError, Exit};
use model::node_api::views::PreviousData;

#[derive(Serialize, Deserialize)]
pub struct Record {
    version: FirstVersion,
    /// The [`PreviousData::snapshot`] of each member before the restore began.
    earlier_data: BTreeSet<String>,
}

/// The path of the [`Record`]. The directory may be read-only, so a failure to change the file is only a warning.
pub struct RestoreAttempt(pub(super) PathBuf);

impl RestoreAttempt {
    /// Keeps the record of an earlier attempt, because that attempt may have replaced data. Returns whether there was none.
    pub fn begin(&self, earlier_data: BTreeSet<String>) -> bool {
        if self.0.exists() || earlier_data.is_empty() {
            return !self.0.exists();
        }
        if let Err(error) = files::write_record(&self.0, &Record { version: FirstVersion, earlier_data }) {
            console::warn(format!("cannot record the restore: {error}"));
        }
        true
    }

    pub fn end(&self) {
        match std::fs::remove_file(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                console::warn(format!("cannot delete {}: {error}", self.0.display()));
            }
            _ => {}
        }
    }

    /// Fails if `data` was set aside before the unfinished restore began.
    pub fn check_undo(&self, data: &PreviousData) -> Result<(), CliError> {
        if !self.0.exists() || read(&self.0).is_some_and(|it| !it.earlier_data.contains(&data.snapshot)) {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Config,
            format!(
                "the last restore has replaced no data, so an undo would revert an earlier restore, and lose all changes since {}; nothing was changed",
                data.written
            ),
            format!(
                "nothing needs an undo. To revert that earlier restore, delete {}, and repeat the command",
                self.0.display()
            ),
        ))
    }
}

fn read(path: &Path) -> Option<Record> {
    serde_json::from_str(&host::input_file::read_text(path).ok()?).ok()
}
