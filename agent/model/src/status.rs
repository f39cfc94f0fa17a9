//! Status: the outcome of every step, with its time, cause and remedy.
//!
//! A second run, or a run after a power cut, continues from this record: it is on stable storage before and after
//! each effect of a step.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

use crate::image::Image;
use crate::text::hidden::shown;

const DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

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

/// One line on the console, for people and for `kindling up`, which reads a machine's progress from these lines.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsoleLine {
    /// Position of the step, from 1; 0 for the node as a whole.
    pub n: usize,
    pub total: usize,
    /// The step's id, or the node's name for the node as a whole.
    pub step: String,
    pub event: Event,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A run of the agent, with the machine's clock in seconds since the epoch.
    Begun {
        run: u32,
        at: f64,
    },
    Started,
    Waiting(String),
    /// The step's own work.
    Working(String),
    Done {
        seconds: f64,
    },
    Unchanged {
        seconds: f64,
    },
    Failed {
        cause: String,
        remedy: String,
    },
}

/// Ids of the steps by which something is decided.
pub mod step_id {
    pub const PREFLIGHT: &str = "preflight";
    pub const INIT: &str = "init";
    pub const JOIN: &str = "join";
    pub const ETCD: &str = "etcd";
    pub const READY: &str = "ready";
}

/// Exit codes of the agent's commands, documented in `kindling --help`.
pub mod exit {
    pub const DONE: u8 = 0;
    /// A step failed, and trying again can help.
    pub const FAILED: u8 = 1;
    /// The command line is wrong.
    pub const USAGE: u8 = 2;
    /// `status`: not finished yet.
    pub const RUNNING: u8 = 3;
    /// `status`: the agent has never run here.
    pub const NEVER_RAN: u8 = 4;
    /// A file is wrong, or the machine does not suit its role: the operator must change something. The unit does not
    /// try again (EX_CONFIG of sysexits.h).
    pub const CONFIG: u8 = 78;
    /// `up` after Ctrl-C: 128 and the number of SIGINT, as shells have it.
    pub const INTERRUPTED: u8 = 130;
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

impl fmt::Display for ConsoleLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kindling[{}/{}] {}: ", self.n, self.total, shown(&self.step))?;
        match &self.event {
            Event::Begun { run, at } => write!(f, "started (run {run}, {})", date_text(*at)),
            Event::Started => write!(f, "started"),
            Event::Waiting(what) => write!(f, "waiting: {}", shown(what)),
            // The space at the end distinguishes work from a wait; other versions ignore it.
            Event::Working(what) => write!(f, "waiting: {} ", shown(what)),
            Event::Done { seconds } => write!(f, "done ({seconds:.1} s)"),
            Event::Unchanged { seconds } => write!(f, "unchanged ({seconds:.1} s)"),
            Event::Failed { cause, remedy } => {
                write!(f, "FAILED: {} | remedy: {}", shown(cause), shown(remedy))
            }
        }
    }
}

/// Whether a number can be seconds on a clock or of a run: from 0 to 300 years. What a node says may be damaged, or written to do
/// harm.
pub fn is_time(seconds: f64) -> bool {
    (0.0..1e10).contains(&seconds)
}

/// Whether every number of a record, most of which are times, can be one.
pub fn has_times(record: &serde_json::Value) -> bool {
    match record {
        serde_json::Value::Number(number) => number.as_f64().is_some_and(|number| is_time(number.abs())),
        serde_json::Value::Array(items) => items.iter().all(has_times),
        serde_json::Value::Object(fields) => fields.values().all(has_times),
        _ => true,
    }
}

/// `2026-11-24T23:12:01.250Z`
pub fn date_text(at: f64) -> String {
    let date = OffsetDateTime::from_unix_timestamp_nanos((at * 1e3).round() as i128 * 1_000_000);
    date.ok().and_then(|date| date.format(DATE).ok()).unwrap_or_default()
}

fn date_of(text: &str) -> Option<f64> {
    let date = PrimitiveDateTime::parse(text, DATE).ok()?.assume_utc();
    Some((date.unix_timestamp_nanos() / 1_000_000) as f64 / 1e3)
}

impl ConsoleLine {
    /// Finds a console line in a line of a machine's serial log, where other text may stand before it.
    pub fn parse(line: &str) -> Option<Self> {
        let line = &line[line.find("kindling[")?..];
        let (position, rest) = line.strip_prefix("kindling[")?.split_once("] ")?;
        let (n, total) = position.split_once('/')?;
        let (step, rest) = rest.split_once(": ")?;
        let works = rest.trim_end_matches(['\r', '\n']).ends_with(' ');
        let rest = rest.trim_end();
        let seconds = |text: &str| {
            text.strip_prefix('(')?.strip_suffix(" s)")?.parse().ok().filter(|seconds| is_time(*seconds))
        };
        let event = if rest == "started" {
            Event::Started
        } else if let Some(text) = rest.strip_prefix("started (run ") {
            let (run, at) = text.strip_suffix(')')?.split_once(", ")?;
            Event::Begun { run: run.parse().ok()?, at: date_of(at)? }
        } else if let Some(what) = rest.strip_prefix("waiting: ") {
            if works { Event::Working(what.to_owned()) } else { Event::Waiting(what.to_owned()) }
        } else if let Some(text) = rest.strip_prefix("done ") {
            Event::Done { seconds: seconds(text)? }
        } else if let Some(text) = rest.strip_prefix("unchanged ") {
            Event::Unchanged { seconds: seconds(text)? }
        } else {
            let (cause, remedy) = rest.strip_prefix("FAILED: ")?.split_once(" | remedy: ")?;
            Event::Failed { cause: cause.to_owned(), remedy: remedy.to_owned() }
        };
        Some(Self { n: n.parse().ok()?, total: total.parse().ok()?, step: step.to_owned(), event })
    }
}

const TAKES: &str = "kindling-watcher: this machine holds the VIP";
const GIVES: &str = "kindling-watcher: this machine no longer holds the VIP";

/// The console line about the VIP, for people and for `kindling report`.
pub fn vip_line(holds: bool) -> &'static str {
    if holds { TAKES } else { GIVES }
}

/// Finds [`vip_line`] in a line of a machine's serial log.
pub fn vip_of(line: &str) -> Option<bool> {
    let line = line.trim_end();
    if line.ends_with(TAKES) { Some(true) } else { line.ends_with(GIVES).then_some(false) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_lines_are_read_back_as_they_were_written() {
        for event in [
            Event::Begun { run: 2, at: 1_795_559_660.25 },
            Event::Started,
            Event::Waiting("the API at 10.0.0.10:6443: connection refused".into()),
            Event::Working("kubeadm init runs".into()),
            Event::Done { seconds: 1.5 },
            Event::Unchanged { seconds: 0.0 },
            Event::Failed { cause: "kubeadm said: no".into(), remedy: "read its output".into() },
        ] {
            let line = ConsoleLine { n: 3, total: 14, step: "kubeadm-init".into(), event };
            assert_eq!(ConsoleLine::parse(&format!("[   12.3] {line}\r\n")), Some(line));
        }
    }

    #[test]
    fn a_failure_of_several_lines_stays_on_one() {
        let line = ConsoleLine {
            n: 1,
            total: 1,
            step: "a".into(),
            event: Event::Failed { cause: "one\n  two".into(), remedy: "three".into() },
        };
        assert_eq!(line.to_string(), "kindling[1/1] a: FAILED: one two | remedy: three");
    }
}
