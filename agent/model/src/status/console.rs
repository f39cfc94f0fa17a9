//! Formats and parses the lines that the agent and the watcher print on the console. Other releases read this format.

use std::fmt;

use super::timestamps::{date_of, date_text, is_time};
use crate::text::hidden::shown;

/// A progress line on the console. Operators read these lines, and `kindling up` parses them to follow a
/// node's progress.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsoleLine {
    /// The step number, starting at 1. A line about the whole node has 0.
    pub n: usize,
    pub total: usize,
    /// The step ID, or the node name in a line about the whole node.
    pub step: String,
    pub event: Event,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An agent run started. `at` is the node's clock in seconds since the epoch.
    Begun {
        run: u32,
        at: f64,
    },
    Started,
    Waiting(String),
    /// The step is doing its own work, as opposed to waiting for something else.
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

impl fmt::Display for ConsoleLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kindling[{}/{}] {}: ", self.n, self.total, shown(&self.step))?;
        match &self.event {
            Event::Begun { run, at } => write!(f, "started (run {run}, {})", date_text(*at)),
            Event::Started => write!(f, "started"),
            Event::Waiting(what) => write!(f, "waiting: {}", shown(what)),
            // The trailing space distinguishes `Working` from `Waiting`. Other releases ignore it.
            Event::Working(what) => write!(f, "waiting: {} ", shown(what)),
            Event::Done { seconds } => write!(f, "done ({seconds:.1} s)"),
            Event::Unchanged { seconds } => write!(f, "unchanged ({seconds:.1} s)"),
            Event::Failed { cause, remedy } => {
                write!(f, "FAILED: {} | remedy: {}", shown(cause), shown(remedy))
            }
        }
    }
}

impl ConsoleLine {
    /// Parses a console line from a line of a node's serial log. Any text before `kindling[` is ignored.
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

const VIP_ACQUIRED: &str = "kindling-watcher: this machine holds the VIP";

const VIP_RELEASED: &str = "kindling-watcher: this machine no longer holds the VIP";

/// Returns the console line that reports whether this node owns the VIP. `kindling report` parses this line.
pub fn vip_line(holds: bool) -> &'static str {
    if holds { VIP_ACQUIRED } else { VIP_RELEASED }
}

/// Parses a [`vip_line`] from a line of a node's serial log. Returns whether the node owns the VIP.
pub fn vip_of(line: &str) -> Option<bool> {
    let line = line.trim_end();
    if line.ends_with(VIP_ACQUIRED) { Some(true) } else { line.ends_with(VIP_RELEASED).then_some(false) }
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
    fn multi_line_failure_is_printed_on_one_line() {
        let line = ConsoleLine {
            n: 1,
            total: 1,
            step: "a".into(),
            event: Event::Failed { cause: "one\n  two".into(), remedy: "three".into() },
        };
        assert_eq!(line.to_string(), "kindling[1/1] a: FAILED: one two | remedy: three");
    }
}
