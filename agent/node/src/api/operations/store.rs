//! Passes an operation to its systemd unit, and its progress back, through files in /run.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::system::files;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::node_api::operation::{Operation, OperationRequest, Outcome, Progress};
use model::node_api::operator::Operator;
use model::node_api::views::RunningOperation;
use model::node_api::{Id, Problem};
use model::paths::OPERATIONS;

const JOB: &str = "job.json";
const LOG: &str = "log";
const OUTCOME: &str = "outcome.json";
/// A marker file that exists once a client has been sent the outcome.
const DELIVERED: &str = "delivered";
const MAX_RUNNING: usize = 8;
/// Further progress messages go only to the journal.
const MAX_LOG_BYTES: u64 = 256 << 10;
/// How long the result of a finished operation stays available.
const RETENTION: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
pub struct Job {
    pub operator: String,
    pub request: OperationRequest,
}

pub fn unit_name(id: &Id) -> String {
    format!("kindling-operation@{id}.service")
}

fn path(id: &Id, file: &str) -> PathBuf {
    Path::new(OPERATIONS).join(id.to_string()).join(file)
}

/// Starts an operation. Does nothing if the ID has been used.
pub fn start(
    host: &dyn Host,
    id: &Id,
    request: OperationRequest,
    operator: &Operator,
) -> Result<(), StepError> {
    static STARTING: Mutex<()> = Mutex::new(());
    let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
    if exists(host, path(id, JOB))? {
        return Ok(());
    }
    for old in ids(host)? {
        // Save the result of an interrupted operation, so that it expires like any other.
        if let failed @ Outcome::Failed(_) = outcome(host, &old)? {
            finish(host, &old, &failed)?;
        }
        if age(&old, OUTCOME).is_some_and(|age| age > RETENTION) {
            files::remove(host, path(&old, ""))?;
        }
    }
    // A repair must be able to replace the operations that hang.
    if running(host)?.len() >= MAX_RUNNING * if is_repair(&request.operation) { 2 } else { 1 } {
        return Err(StepError::permanent(
            format!("{MAX_RUNNING} operations are already running on this node"),
            "run `kindling node operations NODE` to list them, and `kindling node cancel NODE ID` to cancel one",
        ));
    }
    write(host, id, JOB, &Job { operator: operator.name.to_string(), request })?;
    let started = host.run(&systemd::command(Action::Start, &unit_name(id)));
    started.map(drop).map_err(|error| {
        StepError::transient(error.to_string(), "run `kindling node status NODE`, then retry")
    })
}

pub fn progress(host: &dyn Host, id: &Id) -> Result<Progress, StepError> {
    job(host, id)?;
    let outcome = outcome(host, id)?;
    if outcome != Outcome::Running {
        write(host, id, DELIVERED, &true)?;
    }
    let log = read_text(host, path(id, LOG))?.unwrap_or_default();
    let lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    Ok(Progress { outcome, lines: lines.map(str::to_owned).collect() })
}

fn outcome(host: &dyn Host, id: &Id) -> Result<Outcome, StepError> {
    if !exists(host, path(id, OUTCOME))?
        && !matches!(systemd::active_state(host, &unit_name(id)).as_str(), "inactive" | "failed")
    {
        return Ok(Outcome::Running);
    }
    Ok(read(host, id, OUTCOME)?.unwrap_or_else(|| {
        Outcome::Failed(Problem {
            cause: "the operation was interrupted".into(),
            remedy: "run `kindling node logs NODE` to find the cause, then repeat the command".into(),
        })
    }))
}

pub fn running(host: &dyn Host) -> Result<Vec<(Id, Job)>, StepError> {
    let mut list = Vec::new();
    for id in ids(host)? {
        if outcome(host, &id)? == Outcome::Running {
            list.push((id.clone(), job(host, &id)?));
        }
    }
    Ok(list)
}

pub fn describe_running(host: &dyn Host) -> Result<Vec<RunningOperation>, StepError> {
    let describe = |(id, Job { operator, request }): (Id, Job)| {
        Ok(RunningOperation {
            operation: request.operation.name(),
            operator,
            dry_run: request.dry_run,
            seconds: age(&id, JOB).unwrap_or_default().as_secs(),
            message: read_text(host, path(&id, LOG))?.and_then(|log| log.lines().last().map(str::to_owned)),
            id,
        })
    };
    running(host)?.into_iter().map(describe).collect()
}

fn age(id: &Id, file: &str) -> Option<Duration> {
    path(id, file).metadata().and_then(|it| it.modified()).ok()?.elapsed().ok()
}

fn ids(host: &dyn Host) -> Result<Vec<Id>, StepError> {
    let names = host
        .list(OPERATIONS.as_ref())
        .map_err(|error| StepError::file("read", OPERATIONS.as_ref(), &error))?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}

pub fn job(host: &dyn Host, id: &Id) -> Result<Job, StepError> {
    read(host, id, JOB)?.ok_or_else(|| {
        StepError::permanent(
            format!("this node has no record of operation {id}: the node may have rebooted"),
            "run `kindling node status NODE`, and repeat the command if necessary",
        )
    })
}

/// Appends a progress message. A failure must not stop the operation, so it is ignored.
pub fn append(id: &Id, line: &str) {
    if let Ok(mut file) = OpenOptions::new().append(true).create(true).mode(0o600).open(path(id, LOG))
        && file.metadata().is_ok_and(|it| it.len() < MAX_LOG_BYTES)
    {
        let _ = file.write_all(format!("{line}\n").as_bytes());
    }
}

pub fn finish(host: &dyn Host, id: &Id, outcome: &Outcome) -> Result<(), StepError> {
    write(host, id, OUTCOME, outcome)
}

/// Waits until a client has read the outcome, or until `timeout` if the client is gone.
pub fn wait_for_delivery(host: &dyn Host, id: &Id, timeout: Duration) {
    let (deadline, interval) = (host.now() + timeout, Duration::from_millis(500));
    while !host::may_exist(host, path(id, DELIVERED)) && host.now() < deadline {
        host.sleep(interval);
    }
    host.sleep(interval);
}

fn write(host: &dyn Host, id: &Id, file: &str, value: &impl Serialize) -> Result<(), StepError> {
    files::write(host, &FileSpec::secret(path(id, file), serde_json::json!(value).to_string())).map(drop)
}

fn read<T: DeserializeOwned>(host: &dyn Host, id: &Id, file: &str) -> Result<Option<T>, StepError> {
    let path = path(id, file);
    let parsed = read_text(host, &path)?.map(|text| serde_json::from_str(&text)).transpose();
    parsed.map_err(|error| StepError::file("parse", &path, &error.into()))
}

/// Whether the operation interrupts others instead of waiting for them.
fn is_repair(operation: &Operation) -> bool {
    use Operation::{Fence, Reboot, Rejoin, Reset, Restore, Shutdown, Unfence};
    matches!(
        operation,
        Fence | Unfence | Restore { .. } | Rejoin { .. } | Reset { .. } | Reboot { .. } | Shutdown { .. }
    )
}
