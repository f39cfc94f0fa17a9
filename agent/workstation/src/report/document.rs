//! The bootstrap of a cluster as data: the runs of its nodes, the steps of each run, and the VIP's owners.

use model::status::has_times;
use serde::{Deserialize, Serialize};

/// The records of a cluster's bootstrap. Times are seconds since the epoch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Document {
    pub version: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// How the nodes' clocks were aligned, and what the records lack.
    pub notes: Vec<String>,
    pub nodes: Vec<Node>,
    /// The periods of VIP ownership.
    pub vip: Vec<Hold>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// When the node was last powered on, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub powered_on: Option<f64>,
    pub runs: Vec<Run>,
    /// Whether the times were recorded; otherwise they are only added up.
    pub exact: bool,
}

/// One run of the agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub number: u32,
    /// The kernel's start, if this is the first run after it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kernel: Option<f64>,
    pub started: f64,
    /// When the run ended, or its last record.
    pub ended: f64,
    pub outcome: Outcome,
    pub spans: Vec<Span>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Done,
    Unchanged,
    Failed,
    /// The record ends without a result: the power was cut, or the agent was killed.
    Cut,
    /// Not ended when it was recorded.
    Running,
}

/// A step in a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Span {
    pub step: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    pub started: f64,
    pub ended: f64,
    pub outcome: Outcome,
    /// Whether an earlier run had begun with the step and did not end it.
    pub again: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Wait>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// A message of a step, and the time for which it was true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Wait {
    pub from: f64,
    pub to: f64,
    pub what: String,
    /// Whether the step waited for others meanwhile; otherwise it worked.
    pub idle: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    pub node: String,
    pub from: f64,
    pub to: f64,
    pub end: HoldEnd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldEnd {
    GivenUp,
    /// The owner stopped logging, and another node took over the VIP.
    Taken,
    /// The VIP was still held when the record ended.
    Open,
}

impl Outcome {
    pub fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Unchanged => "unchanged",
            Self::Failed => "FAILED",
            Self::Cut => "interrupted",
            Self::Running => "running",
        }
    }
}

impl Span {
    pub fn seconds(&self) -> f64 {
        (self.ended - self.started).max(0.0)
    }

    /// Seconds in which it waited for others.
    pub fn waited(&self) -> f64 {
        self.waits.iter().filter(|w| w.idle).map(|w| w.to - w.from).sum()
    }

    pub fn longest_wait(&self) -> Option<&Wait> {
        self.waits.iter().filter(|w| w.idle).max_by(|a, b| (a.to - a.from).total_cmp(&(b.to - b.from)))
    }
}

impl Node {
    /// The last run, which has the node's present state.
    pub fn last(&self) -> Option<&Run> {
        self.runs.last()
    }

    /// Returns the start of the record: the power-on, if that belongs to the first run.
    pub fn begin(&self) -> Option<f64> {
        let run = self.runs.first()?;
        let on = self.powered_on.filter(|on| *on <= run.started);
        let single = self.runs.iter().filter(|r| r.kernel.is_some()).count() <= 1;
        Some(on.filter(|_| single).or(run.kernel).unwrap_or(run.started).min(run.started))
    }
}

impl Document {
    /// Reads what `kindling report --json` printed.
    pub fn read(record: &[u8]) -> Option<Self> {
        let value = serde_json::from_slice(record).ok().filter(has_times)?;
        serde_json::from_value(value).ok()
    }

    /// The first and the last moment of the records.
    pub fn extent(&self) -> Option<(f64, f64)> {
        let begin = self.nodes.iter().filter_map(Node::begin).reduce(f64::min)?;
        let ends = self.nodes.iter().flat_map(|n| n.runs.iter().map(|r| r.ended));
        let end = ends.chain(self.vip.iter().map(|h| h.to)).fold(begin, f64::max);
        Some((begin, end))
    }

    /// The outcome of the cluster bootstrap in one sentence.
    pub fn headline(&self) -> String {
        let Some((begin, _)) = self.extent() else { return "no agent runs were recorded".into() };
        let last = |outcome: &[Outcome]| {
            let nodes = self.nodes.iter();
            let list = nodes.filter(|n| n.last().is_some_and(|r| outcome.contains(&r.outcome)));
            list.map(|n| n.name.as_str()).collect::<Vec<_>>()
        };
        let failed = last(&[Outcome::Failed]);
        let open = last(&[Outcome::Running, Outcome::Cut]);
        let silent = self.nodes.iter().filter(|n| n.runs.is_empty()).map(|n| n.name.as_str());
        let open: Vec<&str> = open.into_iter().chain(silent).collect();
        let count = self.nodes.len();
        let nodes = if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") };
        if !failed.is_empty() {
            format!("{nodes}: {} failed", failed.join(", "))
        } else if !open.is_empty() {
            format!("{nodes}: {} not done", open.join(", "))
        } else {
            // Later events, such as a reboot, are not part of the bootstrap.
            let first = self.nodes.iter().filter_map(|n| n.runs.iter().find(|r| r.outcome == Outcome::Done));
            let end = first.map(|r| r.ended).fold(begin, f64::max);
            format!("{nodes}, all done after {}", duration(end - begin))
        }
    }
}

/// A duration for people: `0.3 s`, `5 min 12 s`, `2 h 5 min`, `3 d 4 h`.
pub fn duration(seconds: f64) -> String {
    let whole = seconds.round() as u64;
    match whole {
        0..=119 => format!("{seconds:.1} s"),
        120..=7199 => format!("{} min {} s", whole / 60, whole % 60),
        7200..=172_799 => format!("{} h {} min", whole / 3600, whole % 3600 / 60),
        _ => format!("{} d {} h", whole / 86400, whole % 86400 / 3600),
    }
}
