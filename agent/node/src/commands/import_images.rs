//! Implements `kindling import-images`, which imports container image archives into containerd. Archives that were
//! already imported are skipped.

use crate::system::images;
use host::error::StepError;
use host::linux::Linux;
use model::error::{CliResult, Exit};

pub fn import_images() -> CliResult {
    // Mark every error as retryable, so that the command always fails with exit code 1.
    let names = images::import(&Linux::default()).map_err(|error| StepError { retry: true, ..error })?;
    println!("imported: {}", names.join(", "));
    Ok(Exit::Done)
}
