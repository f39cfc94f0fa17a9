//! Reads the status file, in which previous runs of the agent recorded the progress of each bootstrap step.

use std::path::Path;

use host::Host;
use host::error::StepError;
use model::paths::STATUS_FILE;
use model::status::{RecordError, Status};

/// Returns the bootstrap status that previous runs of the agent saved on this node, or `None` before the first run.
///
/// An unreadable status file is an error. Ignoring the file would make an interrupted step look as if it had never
/// started.
pub fn load(host: &dyn Host) -> Result<Option<Status>, StepError> {
    let path = Path::new(STATUS_FILE);
    let record = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    record.map(|record| Status::read(&record)).transpose().map_err(|error| {
        let remedy = match error {
            RecordError::Version(_) => "boot the image that this node ran previously",
            RecordError::Damaged(_) => {
                "run `kindling node dmesg NODE` to check for disk errors. Then replace the node's disk with a fresh copy of the image, and boot the node with a seed from `kindling render --node NODE`"
            }
        };
        StepError::permanent(format!("cannot load the status record {STATUS_FILE}: {error}"), remedy)
    })
}
