//! Reads the status record of previous runs.

use std::path::Path;

use host::Host;
use host::error::StepError;
use model::paths::STATUS_FILE;
use model::status::{RecordError, Status};

/// The record of earlier runs on this machine; `None` before the first one. A record that cannot be read is an error: a
/// step that was cut in the middle would be taken for one that never began.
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
