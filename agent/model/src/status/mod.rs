//! Status: the outcome of every step, with its time, cause and remedy.
//!
//! A second run, or a run after a power cut, continues from this record: it is on stable storage before and after
//! each effect of a step.

mod console;
pub mod exit;
mod timestamps;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::image::Image;
use crate::text::hidden::shown;

pub use console::{ConsoleLine, Event, vip_line, vip_of};
pub use timestamps::{date_text, has_times, is_time};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Status {
    pub version: u32,
    pub node: String,
    pub role: String,
    pub state: State,
    /// Seconds since the epoch of the start of the last run.
    pub started: u64,
    /// Seconds that the last run took so far.
    pub seconds: f64,
    /// Processor time of the agent itself in the last run, without the programs that it ran.
    #[serde(default)]
    pub cpu_seconds: f64,
    /// The most memory that the agent itself had resident in the last run, in MiB.
    #[serde(default)]
    pub memory_mb: f64,
    /// How often the agent ran on this machine.
    pub runs: u32,
    /// "systemd-nspawn" and the like, if the node runs in a system container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<Image>,
    /// What the machine joined its cluster with and must keep, none of it secret; empty before the join, and after one
    /// by an image that did not record it. `node::joined` has the names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub joined: BTreeMap<String, String>,
    pub steps: Vec<StepRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// The last [`HISTORY`] moments of all runs on this machine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Moment>,
    /// The times since boot at which this machine took the VIP or gave it up; `kindling status --json` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vip: Vec<VipMove>,
}

/// The version of the record, which changes when the meaning of a field does.
const VERSION: u32 = 1;

/// The reason why this version of Kindling cannot continue from a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("it is of version {0}, and this image knows version {VERSION}")]
    Version(u32),
    #[error("it is damaged: {0}")]
    Damaged(String),
}

/// The greatest number of moments, enough for some twenty long runs: a machine that fails for a week must not fill
/// its disk.
const HISTORY: usize = 600;

/// One moment by both clocks of a machine.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Clock {
    /// Seconds since the epoch.
    pub at: f64,
    /// Seconds since the kernel's start.
    pub up: f64,
}

/// One moment of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Moment {
    pub run: u32,
    /// Seconds since the epoch, by this machine's clock.
    pub at: f64,
    /// Seconds since the kernel's start, which do not jump when the clock is corrected.
    pub up: f64,
    /// The position of the step, as in [`ConsoleLine`].
    pub n: usize,
    pub step: String,
    pub event: MomentKind,
    /// The text of a wait, of the current work, or of a failure's cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Whether the text of a [`MomentKind::Waiting`] describes the step's own work instead of a wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub works: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// The outcome of a step that ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MomentKind {
    Started,
    Waiting,
    Done,
    Unchanged,
    Failed,
}

/// A moment at which the machine took the VIP or gave it up.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct VipMove {
    pub at: f64,
    pub up: f64,
    pub holds: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Running,
    Done,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepRecord {
    pub id: String,
    pub title: String,
    pub state: StepState,
    /// Seconds from the start of the run to the start of the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
    /// The reason of a wait, or the step's result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// How often this step began to act on this machine; more than once after a failure or a power cut.
    #[serde(default)]
    pub begun: u32,
    /// How often this step finished its action.
    #[serde(default)]
    pub changed: u32,
    /// Whether the step began to act and did not finish.
    #[serde(default)]
    pub half: bool,
    /// Whether the step was complete at least once.
    #[serde(default)]
    pub completed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    Pending,
    Running,
    /// The host was changed.
    Done,
    /// The host matched already.
    Unchanged,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    pub step: String,
    pub cause: String,
    pub remedy: String,
    /// Whether the unit tries again by itself, because waiting can help.
    pub retry: bool,
}

/// Ids of the steps by which something is decided.
pub mod step_id {
    pub const PREFLIGHT: &str = "preflight";
    pub const INIT: &str = "init";
    pub const JOIN: &str = "join";
    pub const ETCD: &str = "etcd";
    pub const READY: &str = "ready";
}

impl Moment {
    pub fn new(run: u32, clock: Clock, line: &ConsoleLine) -> Self {
        let (event, text, remedy, seconds) = match &line.event {
            Event::Begun { .. } | Event::Started => (MomentKind::Started, None, None, None),
            Event::Waiting(what) | Event::Working(what) => {
                (MomentKind::Waiting, Some(what.clone()), None, None)
            }
            Event::Done { seconds } => (MomentKind::Done, None, None, Some(*seconds)),
            Event::Unchanged { seconds } => (MomentKind::Unchanged, None, None, Some(*seconds)),
            Event::Failed { cause, remedy } => {
                (MomentKind::Failed, Some(cause.clone()), Some(remedy.clone()), None)
            }
        };
        let Clock { at, up } = clock;
        let works = matches!(line.event, Event::Working(_));
        Self { run, at, up, n: line.n, step: line.step.clone(), event, text, works, remedy, seconds }
    }
}

impl Status {
    /// Reads a record. The version is checked first, because the other fields depend on it.
    pub fn read(record: &[u8]) -> Result<Self, RecordError> {
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let damaged = |error: serde_json::Error| RecordError::Damaged(error.to_string());
        let Head { version } = serde_json::from_slice(record).map_err(damaged)?;
        if version != VERSION {
            return Err(RecordError::Version(version));
        }
        let value = serde_json::from_slice(record).map_err(damaged)?;
        if !has_times(&value) {
            return Err(RecordError::Damaged("it has a time that cannot be".to_owned()));
        }
        serde_json::from_value(value).map_err(damaged)
    }

    /// The record of a run that begins, `started` in seconds since the epoch, with the results of earlier runs on
    /// this machine.
    pub fn begin(before: Option<Self>, node: String, role: String, started: u64) -> Self {
        let runs = before.as_ref().map_or(0, |status| status.runs) + 1;
        let (joined, steps, history) =
            before.map(|status| (status.joined, status.steps, status.history)).unwrap_or_default();
        Self {
            version: VERSION,
            node,
            role,
            state: State::Running,
            started,
            seconds: 0.0,
            cpu_seconds: 0.0,
            memory_mb: 0.0,
            runs,
            container: None,
            image: None,
            joined,
            steps,
            failure: None,
            history,
            vip: Vec::new(),
        }
    }

    /// Whether the machine of this record is in its cluster. An image that did not record what the machine joined with
    /// left only the steps.
    pub fn has_joined(&self) -> bool {
        let completed = self.steps.iter().filter(|step| step.completed);
        !self.joined.is_empty()
            || completed.map(|step| step.id.as_str()).any(|id| matches!(id, step_id::INIT | step_id::JOIN))
    }

    /// Adds a moment, and removes the oldest if there are too many.
    pub fn remember(&mut self, moment: Moment) {
        self.history.push(moment);
        let surplus = self.history.len().saturating_sub(HISTORY);
        self.history.drain(..surplus);
    }

    pub fn exit_code(&self) -> u8 {
        match (self.state, &self.failure) {
            (State::Done, _) => exit::DONE,
            (State::Running, _) => exit::RUNNING,
            (State::Failed, Some(failure)) if !failure.retry => exit::CONFIG,
            (State::Failed, _) => exit::FAILED,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            State::Running => "running",
            State::Done => "done",
            State::Failed => "FAILED",
        };
        writeln!(f, "{} ({}): {state} after {:.1} s, run {}", self.node, self.role, self.seconds, self.runs)?;
        if let Some(container) = &self.container {
            writeln!(
                f,
                "in a system container ({container}): modules, swap and global sysctls are the host's"
            )?;
        }
        if let Some(Image { version, root_hash }) = &self.image {
            let root = root_hash.as_deref().unwrap_or("not sealed");
            writeln!(f, "image {version}, root {root}")?;
        }
        for (n, step) in self.steps.iter().enumerate() {
            let state = match step.state {
                StepState::Pending => "pending",
                StepState::Running => "running",
                StepState::Done => "done",
                StepState::Unchanged => "unchanged",
                StepState::Failed => "FAILED",
            };
            let seconds = step.seconds.map(|s| format!("{s:7.1} s")).unwrap_or_else(|| " ".repeat(9));
            write!(f, "{:>3}  {state:<9} {seconds}  {}", n + 1, step.title)?;
            if let Some(detail) = &step.detail {
                write!(f, "  [{}]", shown(detail))?;
            }
            writeln!(f)?;
        }
        if let Some(failure) = &self.failure {
            writeln!(f, "cause:  {}\nremedy: {}", failure.cause, failure.remedy)?;
            writeln!(
                f,
                "{}",
                if failure.retry {
                    "the unit tries again by itself"
                } else {
                    "the unit does not try again: systemctl restart kindling"
                }
            )?;
        }
        Ok(())
    }
}
