//! Status: the outcome of every step, with its time, cause and remedy.
//!
//! The next agent run resumes from this record, even after a power failure. The record is therefore synced to
//! disk before and after each change that a step makes.

mod console;
mod timestamps;

use std::collections::BTreeMap;
use std::fmt;

use crate::error::Exit;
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
    /// The start time of the last run, in seconds since the epoch.
    pub started: u64,
    /// The duration of the last run so far, in seconds.
    pub seconds: f64,
    /// The agent's CPU time in the last run, excluding child processes.
    #[serde(default)]
    pub cpu_seconds: f64,
    /// The agent's peak resident memory in the last run, in MiB, excluding child processes.
    #[serde(default)]
    pub memory_mb: f64,
    /// The number of agent runs on this node.
    pub runs: u32,
    /// The container type, such as "systemd-nspawn", if the node runs in a system container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<Image>,
    /// The settings that must not change after the node has joined. None of them is secret. `node::bootstrap::joined`
    /// defines the keys. Empty before the join, or if the node joined with an image that did not record the settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub joined: BTreeMap<String, String>,
    pub steps: Vec<StepRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// The boot phases that failed in the last run without stopping it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Failure>,
    /// The last [`MAX_HISTORY_ENTRIES`] events of all runs on this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Moment>,
    /// The times since boot that this node acquired or released the VIP. `kindling status --json` fills in this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vip: Vec<VipMove>,
}

/// The format version of the record. It changes when the meaning of a field changes.
const VERSION: u32 = 1;

/// Why this version of Kindling cannot resume from a status record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the status record has format version {0}, but this image supports only version {VERSION}")]
    Version(u32),
    #[error("the status record is corrupt: {0}")]
    Damaged(String),
}

/// The history limit, enough for about twenty long runs. It keeps a node that fails for a week from filling its disk.
const MAX_HISTORY_ENTRIES: usize = 600;

/// A point in time, by both the wall clock and the uptime of a node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Clock {
    /// Seconds since the epoch.
    pub at: f64,
    /// Seconds since boot.
    pub up: f64,
}

/// A timestamped event in an agent run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Moment {
    pub run: u32,
    /// Seconds since the epoch, by this node's clock.
    pub at: f64,
    /// Seconds since boot. This value does not jump when the clock is corrected.
    pub up: f64,
    /// The step number, as in [`ConsoleLine`].
    pub n: usize,
    pub step: String,
    pub event: MomentKind,
    /// The reason for a wait, a description of the current work, or the cause of a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Whether the text of a [`MomentKind::Waiting`] describes the step's own work instead of a wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub works: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// The duration of a finished step.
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

/// An event in which the node acquired or released the VIP.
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
    /// The reason for a wait, the step's result, or the cause of its failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// How many times this step started its action. A failure or a power loss can cause more than one start.
    #[serde(default)]
    pub begun: u32,
    /// How many times this step finished its action.
    #[serde(default)]
    pub changed: u32,
    /// Whether the step started its action and did not finish it.
    #[serde(default)]
    pub half: bool,
    /// Whether the step has completed at least once.
    #[serde(default)]
    pub completed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    Pending,
    Running,
    /// The step changed the host.
    Done,
    /// The host was already in the desired state.
    Unchanged,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// The ID of a step, or the name of a boot phase.
    pub step: String,
    pub cause: String,
    pub remedy: String,
    /// Whether the failure is transient, so that the unit retries automatically.
    pub retry: bool,
}

impl Failure {
    /// The cause of a boot phase's failure, preceded by the phase's name.
    pub fn in_phase(&self) -> String {
        format!("phase {}: {}", self.step, self.cause)
    }

    /// Returns the phase's name from a text of [`Self::in_phase`].
    pub fn phase_of(text: &str) -> Option<&str> {
        Some(text.strip_prefix("phase ")?.split_once(": ")?.0)
    }

    /// Describes one of [`Status::warnings`] in one line.
    pub fn as_warning(&self) -> String {
        format!("warning: {} | remedy: {}", shown(&self.in_phase()), shown(&self.remedy))
    }
}

/// The IDs of the steps and boot phases that other code looks up in the status record.
pub mod step_id {
    pub const CHECK_FENCE: &str = "check-fence";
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
            return Err(RecordError::Damaged("a timestamp or duration is out of range".to_owned()));
        }
        serde_json::from_value(value).map_err(damaged)
    }

    /// Creates the record of a new run, and carries over the results of previous runs from `before`.
    /// `started` is in seconds since the epoch.
    pub fn begin(before: Option<Self>, node: String, role: String, started: u64) -> Self {
        let runs = before.as_ref().map_or(0, |status| status.runs) + 1;
        let (joined, steps, history) =
            before.map(|status| (status.joined, status.steps, status.history)).unwrap_or_default();
        let pending =
            |step| StepRecord { state: StepState::Pending, at: None, seconds: None, detail: None, ..step };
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
            steps: steps.into_iter().map(pending).collect(),
            failure: None,
            warnings: Vec::new(),
            history,
            vip: Vec::new(),
        }
    }

    /// Whether the node has joined its cluster. Images that did not record `joined` are covered by checking
    /// for a completed init or join step.
    pub fn has_joined(&self) -> bool {
        let completed = self.steps.iter().filter(|step| step.completed);
        !self.joined.is_empty()
            || completed.map(|step| step.id.as_str()).any(|id| matches!(id, step_id::INIT | step_id::JOIN))
    }

    /// The failure of the last run, if a boot phase has stopped that run before its steps.
    pub fn phase_failure(&self) -> Option<&Failure> {
        self.failure.as_ref().filter(|_| self.steps.iter().all(|step| step.state == StepState::Pending))
    }

    /// Appends an event to the history, and drops the oldest events beyond the limit.
    pub fn remember(&mut self, moment: Moment) {
        self.history.push(moment);
        let surplus = self.history.len().saturating_sub(MAX_HISTORY_ENTRIES);
        self.history.drain(..surplus);
    }

    pub fn exit_code(&self) -> Exit {
        match (self.state, &self.failure) {
            (State::Done, _) => Exit::Done,
            (State::Running, _) => Exit::Running,
            (State::Failed, Some(failure)) if !failure.retry => Exit::Config,
            (State::Failed, _) => Exit::Failed,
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
                "running in a system container ({container}): the host controls kernel modules, swap and global sysctls"
            )?;
        }
        if let Some(Image { version, root_hash }) = &self.image {
            let root = root_hash.as_deref().unwrap_or("not protected by dm-verity");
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
        for warning in &self.warnings {
            writeln!(f, "{}", warning.as_warning())?;
        }
        if let Some(failure) = &self.failure {
            let cause = self.phase_failure().map_or_else(|| failure.cause.clone(), Failure::in_phase);
            writeln!(f, "cause:  {cause}\nremedy: {}", failure.remedy)?;
            writeln!(
                f,
                "{}",
                if failure.retry {
                    "kindling.service will retry automatically"
                } else {
                    "kindling.service will not retry: fix the cause, then reboot the node or run `kindling node restart kindling NODE`"
                }
            )?;
        }
        Ok(())
    }
}

/// What `kindling up` has recorded of one local node.
pub struct LocalRecord {
    pub name: String,
    pub role: String,
    /// When the node was last powered on, in seconds since the epoch.
    pub powered_on: Option<f64>,
    pub console: std::path::PathBuf,
    /// The agent's own record, if this host can read the node's disk.
    pub status: Option<Status>,
}
