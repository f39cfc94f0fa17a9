//! Stops a running operation. Every operation is safe to interrupt, because it must also survive a power cut.

use super::store::{self, Job};
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, exists};
use model::node_api::operation::{CANCELLED, Operation, OperationRequest, Outcome};
use model::node_api::operator::Operator;
use model::node_api::{Id, Problem};
use model::paths::{FENCED, RESTORING, unit};

/// `by` completes the sentence [`CANCELLED`].
pub(super) fn stop(host: &dyn Host, id: &Id, by: &str) -> Result<(), StepError> {
    // The result comes first, so that the operation's client never sees an unexplained interruption.
    let problem =
        Problem { cause: format!("{CANCELLED} by {by}"), remedy: "run `kindling node status NODE`".into() };
    store::finish(host, id, &Outcome::Failed(problem))?;
    Ok(host.run(&systemd::command(Action::Stop, &store::unit_name(id))).map(drop)?)
}

/// Does nothing if the operation has finished.
pub fn by_operator(host: &dyn Host, id: &Id, operator: &Operator) -> Result<(), StepError> {
    let Job { request: OperationRequest { operation, dry_run }, .. } = store::job(host, id)?;
    if store::running(host)?.iter().all(|(running, _)| running != id) {
        return Ok(());
    }
    stop(host, id, operator.name.as_str())?;
    match operation {
        _ if dry_run => Ok(()),
        Operation::Drain { node, .. } => {
            let id = Id::random().map_err(|error| {
                StepError::transient(error.to_string(), format!("run `kubectl uncordon {node}`"))
            })?;
            store::start(
                host,
                &id,
                OperationRequest { operation: Operation::Uncordon { node }, dry_run },
                operator,
            )
        }
        // The agent would undo a partial reset, and would resume a restore.
        Operation::Reset { .. } => Ok(()),
        _ if exists(host, FENCED)? || exists(host, RESTORING)? => Ok(()),
        _ => Ok(host.run(&systemd::command(Action::QueueStart, unit::AGENT)).map(drop)?),
    }
}
