//! Reads and writes the status file, in which the agent records the progress of each bootstrap step.

use std::path::Path;

use host::Host;
use host::error::StepError;
use model::node_api::views::{Fault, FaultKind};
use model::paths::STATUS_FILE;
use model::status::{Failure, RecordError, Status};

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

pub fn save(host: &dyn Host, status: &Status) -> Result<(), StepError> {
    let text = serde_json::to_string_pretty(status).expect("the node status should serialize to JSON");
    let path = Path::new(STATUS_FILE);
    host.write(path, text.as_bytes(), 0o644).map_err(|error| StepError::file("write", path, &error))
}

/// Replaces the warning of a boot phase whose work was repeated after the boot. The caller must hold the node lock.
pub fn set_warning(host: &dyn Host, phase: &str, warning: Option<Failure>) -> Result<(), StepError> {
    let Some(mut status) = load(host)? else { return Ok(()) };
    if status.warnings.iter().find(|it| it.step == phase) == warning.as_ref() {
        return Ok(());
    }
    status.warnings.retain(|it| it.step != phase);
    status.warnings.extend(warning);
    save(host, &status)
}

/// Returns the faults and the warnings in `record`. A boot phase that failed without stopping the boot is a fault only if no retry
/// can fix it.
pub fn problems(record: &Status) -> (Vec<Fault>, Vec<Fault>) {
    let fault = |it: &Failure| Fault {
        kind: FaultKind::Step,
        name: it.step.clone(),
        cause: it.cause.clone(),
        remedy: it.remedy.clone(),
    };
    let (mut faults, mut warnings) = (Vec::from_iter(record.failure.iter().map(fault)), Vec::new());
    let is_repeated =
        |it: &Failure| record.failure.as_ref().is_some_and(|last| last.cause.contains(&it.cause));
    for warning in record.warnings.iter().filter(|it| !is_repeated(it)) {
        let remedy = format!(
            "{}. To repeat this phase, run `kindling node restart kindling {}`",
            warning.remedy, record.node
        );
        let list = if warning.retry { &mut warnings } else { &mut faults };
        list.push(Fault { remedy, ..fault(warning) });
    }
    (faults, warnings)
}
