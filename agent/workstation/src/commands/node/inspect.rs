//! Implements the `kindling node` commands that read one view from each node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::client::node_api::results::{PerNode, size, successes};
use crate::client::node_api::{Cause, Fleet, reports};
use crate::commands::flags::Selector;
use crate::commands::output::print_results;
use crate::health::{self, Finding, Observation, Observer, Reason};
use crate::project::cluster_file::Node;
use model::error::{CliError, CliResult, Exit};
use model::node_api::call::{Call, View};
use model::node_api::views::ClockView;
use model::role::types::Timestamp;
use model::status::{State, Status};
use model::text::hidden::shown;
use model::text::output::short_list;
use model::text::table;

/// A view that is a list of objects, and the heading and the JSON key of each column.
pub struct Table(View, &'static [(&'static str, &'static str)]);

pub const SERVICES: Table = Table(
    View::Services,
    &[("UNIT", "unit"), ("STATE", "state"), ("DETAIL", "detail"), ("RESTARTS", "restarts")],
);
pub const CONTAINERS: Table = Table(
    View::Containers,
    &[
        ("ID", "id"),
        ("NAMESPACE", "namespace"),
        ("POD", "pod"),
        ("NAME", "name"),
        ("STATE", "state"),
        ("RESTARTS", "restarts"),
    ],
);
pub const SLOTS: Table =
    Table(View::Slots, &[("IMAGE", "image"), ("STATE", "state"), ("TRIES LEFT", "tries_left")]);
pub const DISK: Table = Table(
    View::Disk,
    &[
        ("MOUNT", "mount"),
        ("TYPE", "kind"),
        ("SIZE", "bytes"),
        ("USED", "used_bytes"),
        ("FREE", "free_bytes"),
        ("FREE INODES", "free_inodes"),
    ],
);
pub const USAGE: Table = Table(View::Usage, &[("SIZE", "bytes"), ("CONTENT", "content"), ("PATH", "path")]);
pub const SNAPSHOTS: Table = Table(
    View::Snapshots,
    &[
        ("SNAPSHOT", "name"),
        ("TAKEN", "taken"),
        ("REVISION", "revision"),
        ("SIZE", "bytes"),
        ("KUBERNETES", "kubernetes"),
        ("PRE-UPGRADE", "pre_upgrade"),
        ("DAMAGE", "damage"),
    ],
);
pub const OPERATIONS: Table = Table(
    View::Operations,
    &[
        ("ID", "id"),
        ("OPERATION", "operation"),
        ("OPERATOR", "operator"),
        ("SECONDS", "seconds"),
        ("PROGRESS", "message"),
    ],
);
const CERTS: Table =
    Table(View::Certs, &[("CERTIFICATE", "path"), ("EXPIRES", "ends"), ("RENEWER", "renewer")]);

impl Table {
    pub fn render(&self, results: &[PerNode<'_, Vec<Value>>]) -> String {
        let cell = |item: &Value, key: &str| match &item[key] {
            Value::Null => "-".to_owned(),
            Value::String(text) => text.clone(),
            value => {
                value.as_u64().filter(|_| key.ends_with("bytes")).map_or_else(|| value.to_string(), size)
            }
        };
        let mut rows = vec![
            ["NODE"]
                .into_iter()
                .chain(self.1.iter().map(|(heading, _)| *heading))
                .map(str::to_owned)
                .collect(),
        ];
        for (node, items) in successes(results) {
            rows.extend(items.iter().map(|item| {
                [node.name.to_string()]
                    .into_iter()
                    .chain(self.1.iter().map(|(_, key)| cell(item, key)))
                    .collect()
            }));
        }
        table(rows, usize::MAX)
    }
}

#[derive(Serialize)]
struct Network {
    #[serde(flatten)]
    sections: BTreeMap<String, Vec<String>>,
    /// `None` if the node's agent is too old.
    clock: Option<ClockView>,
}

impl Network {
    fn describe(&self) -> String {
        let clock = self.clock.iter().map(|it| {
            let state = match it.source.as_ref().zip(it.offset_secs) {
                Some((source, offset)) => {
                    format!("synchronized with {}, offset {offset:.3} s", shown(source))
                }
                None if it.in_container => "the clock of the container's host".into(),
                None => "not synchronized".into(),
            };
            let time = OffsetDateTime::from_unix_timestamp(it.time.cast_signed())
                .unwrap_or(OffsetDateTime::UNIX_EPOCH);
            format!("clock:\n  {}, {state}\n", Timestamp(time))
        });
        self.sections
            .iter()
            .map(|(name, lines)| format!("{name}:\n  {}\n", lines.join("\n  ")))
            .chain(clock)
            .collect()
    }
}

pub struct Inspector<'f> {
    pub fleet: &'f Fleet,
    pub json: bool,
}

impl Inspector<'_> {
    fn nodes(&self, selector: &Selector) -> Result<Vec<&Node>, CliError> {
        selector.select(&self.fleet.cluster)
    }

    fn get<T: DeserializeOwned + Send + Sync>(
        &self,
        selector: &Selector,
        view: View,
    ) -> Result<Vec<PerNode<'_, T>>, CliError> {
        Ok(self.fleet.each(&self.nodes(selector)?, |node| self.fleet.get(node, view)))
    }

    pub fn status(&self, selector: &Selector) -> CliResult {
        let nodes = self.nodes(selector)?;
        let observed = Observer::new(None, None, Some(self.fleet)).observe_reports(&nodes);
        let mut findings = health::evaluate_nodes(&self.fleet.cluster, &observed);
        // The table and the exit code show an agent that is still running.
        findings.retain(|it| it.reason != Reason::NodeStarting);
        let results =
            Vec::from_iter(nodes.iter().map(|node| (*node, observed.reports[node.name.as_str()].clone())));
        let text = || reports::table_of(&results) + &problems(&observed, &findings);
        Ok(match print_results(&results, self.json, text) {
            _ if !findings.is_empty() => Exit::Failed,
            Exit::Done if observed.responses().any(|(_, it)| it.agent != Some(State::Done)) => Exit::Running,
            exit => exit,
        })
    }

    pub fn steps(&self, selector: &Selector) -> CliResult {
        let results = self.get::<Option<Status>>(selector, View::Record)?;
        let describe = |record: &Option<Status>| {
            record.as_ref().map_or("the agent has not run yet".into(), Status::to_string)
        };
        Ok(print_results(&results, self.json, || prefixed(&results, describe)))
    }

    pub fn table(&self, selector: &Selector, table: &Table) -> CliResult {
        let results = self.get(selector, table.0)?;
        Ok(print_results(&results, self.json, || table.render(&results)))
    }

    pub fn certs(&self, selector: &Selector, expires_within: Duration) -> CliResult {
        let results = self.get::<Vec<Value>>(selector, CERTS.0)?;
        let exit = print_results(&results, self.json, || CERTS.render(&results));
        let limit = OffsetDateTime::now_utc() + expires_within;
        let is_due = |it: &Value| {
            it["renewer"] != "none"
                && it["ends"]
                    .as_str()
                    .and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok())
                    .is_none_or(|ends| ends < limit)
        };
        let due: Vec<String> = successes(&results)
            .filter(|(_, list)| list.iter().any(is_due))
            .map(|(node, _)| node.name.to_string())
            .collect();
        if due.is_empty() {
            return Ok(exit);
        }
        let cause = format!("certificates expire soon, or are invalid, on {}", short_list(&due));
        Err(CliError::new(Exit::Failed, cause, "run `kindling node renew-certs NODE`"))
    }

    pub fn network(&self, selector: &Selector) -> CliResult {
        let results = self.fleet.each(&self.nodes(selector)?, |node| {
            let clock = match self.fleet.get(node, View::Clock) {
                Err(error) if error.reason == Cause::Unsupported => None,
                clock => Some(clock?),
            };
            Ok(Network { sections: self.fleet.get(node, View::Network)?, clock })
        });
        Ok(print_results(&results, self.json, || prefixed(&results, Network::describe)))
    }

    pub fn metrics(&self, selector: &Selector) -> CliResult {
        let results = self.fleet.each(&self.nodes(selector)?, |node| self.fleet.text(node, &Call::Metrics));
        Ok(print_results(&results, self.json, || prefixed(&results, String::clone)))
    }
}

/// Formats the findings, followed by the warnings that are no findings.
fn problems(observed: &Observation, findings: &[Finding]) -> String {
    let found = BTreeSet::from_iter(findings.iter().map(|it| (it.about.as_str(), it.what.as_str())));
    let mut text = String::from_iter(findings.iter().map(|it| format!("{it}\n")));
    for (node, warning) in
        observed.responses().flat_map(|(node, it)| it.warnings.iter().map(move |it| (node, it)))
    {
        let what = reports::describe_fault(warning);
        if !found.contains(&(node, what.as_str())) {
            text += &format!("{node}: warning: {}\n  remedy: {}\n", shown(&what), shown(&warning.remedy));
        }
    }
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// Joins the text of each node. With several nodes, each line starts with the node's name.
fn prefixed<T>(results: &[PerNode<'_, T>], describe: impl Fn(&T) -> String) -> String {
    let mut text = String::new();
    for (node, value) in successes(results) {
        let prefix = if results.len() > 1 { format!("{}: ", node.name) } else { String::new() };
        text.extend(describe(value).lines().map(|line| format!("{prefix}{line}\n")));
    }
    text
}
