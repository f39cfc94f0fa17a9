//! Defines the result of an ending, as text, as JSON and as an exit code.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use crate::health::{Finding, Reason};
use model::error::Exit;
use model::text::hidden::shown;

/// How many entries of each list the text has.
const MAX_LISTED: usize = 20;

#[derive(Debug, Clone, Default)]
pub struct Verdict {
    /// What the operation should have achieved, and has not.
    pub unmet: Vec<Unmet>,
    /// The findings that are new.
    pub caused: Vec<Finding>,
    /// The findings that existed before, or follow from such a finding.
    pub earlier: Vec<Finding>,
    /// What could not be checked from this workstation.
    pub unchecked: Vec<String>,
    /// All findings of the last observation, as `kindling status` lists them.
    pub findings: Vec<Finding>,
    pub has_kubeconfig: bool,
    pub timed_out_after: Option<Duration>,
    /// Identifies each problem that will not clear by itself.
    pub(super) lasting: BTreeSet<String>,
    /// Whether a node refuses the credential.
    pub(super) is_denied: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Unmet {
    /// `None` unless this is also a finding.
    pub reason: Option<Reason>,
    pub about: String,
    pub node: Option<String>,
    pub what: String,
    pub remedy: String,
}

impl Unmet {
    pub(super) fn on(node: &str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            reason: None,
            about: node.into(),
            node: Some(node.into()),
            what: what.into(),
            remedy: remedy.into(),
        }
    }

    fn line(&self) -> String {
        shown(&format!("{}: {}", self.about, self.what))
    }
}

impl From<&Finding> for Unmet {
    fn from(finding: &Finding) -> Self {
        let Finding { reason, about, node, what, remedy, .. } = finding.clone();
        Self { reason: Some(reason), about, node, what, remedy }
    }
}

impl Verdict {
    pub fn is_done(&self) -> bool {
        self.unmet.is_empty() && self.caused.is_empty()
    }

    pub fn exit(&self) -> Exit {
        if self.is_done() { Exit::Done } else { Exit::Failed }
    }

    /// Lists findings first, because they name a cause.
    fn blockers(&self) -> impl Iterator<Item = Unmet> {
        let unmet =
            |is_finding| self.unmet.iter().filter(move |it| it.reason.is_some() == is_finding).cloned();
        unmet(true).chain(self.caused.iter().map(Unmet::from)).chain(unmet(false))
    }

    /// Returns the cause and the remedy in one line each, unless the operation is done.
    pub fn error(&self) -> Option<(String, String)> {
        let first = self.blockers().next()?;
        let timeout = self.timed_out_after.map(|it| format!("timed out after {} s: ", it.as_secs()));
        let more = match self.unmet.len() + self.caused.len() - 1 {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some((format!("{}{}{more}", timeout.unwrap_or_default(), first.line()), shown(&first.remedy)))
    }

    /// Describes the first thing that the operation waits for, unless that is `reported`, which it replaces. A count or
    /// an age alone is no change.
    pub fn waiting_since(&self, reported: &mut Option<String>) -> Option<String> {
        let line = self.blockers().next()?.line();
        let words = line.replace(|it: char| it.is_ascii_digit(), "") + &self.blockers().next()?.about;
        (reported.replace(words.clone()) != Some(words)).then_some(line)
    }

    /// The nodes that have a finding which holds up the operation.
    pub(super) fn faulty_nodes(&self) -> BTreeSet<String> {
        self.blockers().filter(|it| it.reason.is_some()).filter_map(|it| it.node).collect()
    }

    pub(super) fn blocking_nodes(&self) -> BTreeSet<String> {
        self.blockers().filter_map(|it| it.node).collect()
    }
}

/// Writes nothing if the operation is done, and there is no earlier finding and nothing unchecked.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let convert = |findings: &[Finding]| Vec::from_iter(findings.iter().map(Unmet::from));
        let lists = [
            ("not done:", self.unmet.clone()),
            ("new findings:", convert(&self.caused)),
            ("earlier findings, which do not affect the exit code:", convert(&self.earlier)),
        ];
        for (title, list) in lists.iter().filter(|(_, list)| !list.is_empty()) {
            writeln!(f, "{title}")?;
            for entry in list.iter().take(MAX_LISTED) {
                writeln!(f, "  {}\n    remedy: {}", entry.line(), shown(&entry.remedy))?;
            }
            if list.len() > MAX_LISTED {
                writeln!(f, "  and {} more", list.len() - MAX_LISTED)?;
            }
        }
        self.unchecked.iter().try_for_each(|it| writeln!(f, "not checked: {it}"))
    }
}

impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("done", &self.is_done())?;
        map.serialize_entry("unmet", &self.unmet)?;
        map.serialize_entry("caused", &self.caused)?;
        map.serialize_entry("earlier", &self.earlier)?;
        map.serialize_entry("unchecked", &self.unchecked)?;
        map.end()
    }
}
