//! Reads the status record of previous runs.

use std::path::Path;

use host::Host;
use host::error::StepError;
use model::paths::STATUS_FILE;
use model::status::{RecordError, Status};

/// Returns the status record of previous runs on this node, or `None` before the first run.
///
/// An unreadable record is an error. Ignoring it would make an interrupted step look as if it had never started.
pub fn earlier(host: &dyn Host) -> Result<Option<Status>, StepError> {
    let path = Path::new(STATUS_FILE);
    let record = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    record.map(|record| Status::read(&record)).transpose().map_err(|error| {
        let remedy = match error {
            RecordError::Version(_) => "boot the image that this machine ran before",
            RecordError::Damaged(_) => {
                "see the kernel's log for disk errors; give the machine a new disk, or run `kindling reset` and boot it again"
            }
        };
        StepError::permanent(format!("cannot go on from {STATUS_FILE}: {error}"), remedy)
    })
}
