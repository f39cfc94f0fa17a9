//! The result of `kindling up`: the nodes' table, the time of each phase, and the error of a node that failed.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::api::ApiNode;
use super::driver::{Driver, DriverName};
use super::machine::Machine;
use super::process;
use super::state::StateDirectory;
use super::watch::{Phase, Progress};
use super::watched::Watched;
use crate::health::done;
use model::error::Exit;
use model::text::shell;
use model::text::table;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// Every agent is done, and the cluster's health check has passed.
    Ready,
    /// A node failed, and waiting cannot help.
    Failed,
    TimedOut,
    Interrupted,
}

/// The result of `kindling up`; `--json` prints all of it.
#[derive(Debug, Clone, Serialize)]
pub struct UpResult {
    pub cluster: String,
    pub driver: DriverName,
    pub verdict: Verdict,
    /// The seconds from the last power-on to the verdict; with boot stages, from the first power-on.
    pub seconds: f64,
    /// The API as this host reaches it: `https://127.0.0.1:PORT`.
    pub server: String,
    pub kubeconfig: PathBuf,
    pub state: PathBuf,
    /// Why names are not resolved in the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_error: Option<String>,
    /// `None` until all agents have finished.
    pub health: Option<done::Verdict>,
    pub nodes: Vec<NodeResult>,
}

#[derive(Debug, Clone, Serialize)]
pub struct NodeResult {
    #[serde(flatten)]
    pub machine: Machine,
    pub is_on: bool,
    pub ready: bool,
    #[serde(flatten)]
    pub progress: Progress,
    pub api: Option<ApiNode>,
    /// Seconds from power-on to Ready in the API.
    pub ready_after: Option<f64>,
    pub console: PathBuf,
    /// For a node that is not ready, the last lines of its console or of the driver's log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log_end: Vec<String>,
}

/// How many console lines the result includes.
const LOG_LINES: usize = 25;

impl NodeResult {
    pub fn new(state_directory: &StateDirectory, driver: &dyn Driver, watched: &Watched) -> Self {
        let machine = watched.machine.clone();
        let console = state_directory.console(&machine.name);
        let mut log_end = Vec::new();
        if !watched.is_ready() {
            log_end = process::tail(&console, LOG_LINES);
            if watched.ended || log_end.is_empty() {
                log_end.extend(process::tail(&driver.log(&machine), 5));
            }
        }
        Self {
            is_on: !watched.ended && watched.progress.phase != Phase::Waiting,
            ready: watched.is_ready(),
            progress: watched.progress.clone(),
            api: watched.api.clone(),
            ready_after: watched.ready_after,
            console,
            log_end,
            machine,
        }
    }

    /// Why the node is not ready, in one line.
    fn why_not_ready(&self) -> String {
        let progress = &self.progress;
        if let Some(reason) = &progress.failure {
            let times =
                if progress.failures > 1 { format!(" ({} times)", progress.failures) } else { String::new() };
            return format!("{}: FAILED{times} at {}: {}", self.machine.name, reason.step, reason.cause);
        }
        let what = match progress.phase {
            Phase::Waiting => "not powered on yet: waiting for the earlier nodes".to_owned(),
            _ if !self.is_on => "powered off: the VM or container exited or was stopped".to_owned(),
            Phase::Booting => "no console output from the agent yet".to_owned(),
            Phase::Done => {
                "the agent has finished, but the API server does not report the Node as Ready".to_owned()
            }
            Phase::Working | Phase::Failed => {
                format!("at step {} of {}: {}", progress.step, progress.total, progress.doing)
            }
        };
        format!("{}: {what}", self.machine.name)
    }
}

impl UpResult {
    pub fn exit_code(&self) -> Exit {
        match self.verdict {
            Verdict::Ready => Exit::Done,
            Verdict::Failed | Verdict::TimedOut => Exit::Failed,
            Verdict::Interrupted => Exit::Interrupted,
        }
    }

    /// Formats a table like that of `kubectl get nodes -o wide`, including the hosts that have no Node.
    fn nodes_table(&self) -> String {
        let head =
            ["NAME", "ROLES", "READY", "VERSION", "INTERNAL-IP", "SECONDS"].map(str::to_owned).to_vec();
        let row = |node: &NodeResult| {
            let (roles, ready, version, address) = match &node.api {
                // A worker has no label for its role, and kubectl shows "<none>".
                Some(api) => (
                    if api.roles.is_empty() { node.machine.role.to_string() } else { api.roles.join(",") },
                    if api.ready { "True" } else { "False" },
                    api.version.clone(),
                    api.internal_ip.clone(),
                ),
                None if node.machine.is_kubernetes_node() => {
                    (node.machine.role.to_string(), "False", String::new(), node.machine.address_text())
                }
                // Not a Node: ready when its agent is done.
                None => {
                    let ready = if node.ready { "-" } else { "False" };
                    (node.machine.role.to_string(), ready, String::new(), node.machine.address_text())
                }
            };
            let seconds = node.ready_after.into_iter().chain(node.progress.agent_done).reduce(f64::max);
            let seconds = seconds.map(|s| format!("{s:.0}"));
            let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
            vec![
                node.machine.name.clone(),
                or_dash(roles),
                ready.to_owned(),
                or_dash(version),
                or_dash(address),
                or_dash(seconds.unwrap_or_default()),
            ]
        };
        table(std::iter::once(head).chain(self.nodes.iter().map(row)).collect(), 5)
    }

    /// A table of seconds: a row for each phase, a column for each node.
    fn phases_table(&self) -> String {
        let mut ids: Vec<&str> = Vec::new();
        for step in self.nodes.iter().flat_map(|n| &n.progress.steps) {
            if !ids.contains(&step.id.as_str()) {
                ids.push(&step.id);
            }
        }
        let names = self.nodes.iter().map(|n| n.machine.name.clone());
        let mut rows = vec![std::iter::once("SECONDS".to_owned()).chain(names).collect::<Vec<_>>()];
        let mut row = |title: &str, value: &dyn Fn(&NodeResult) -> Option<f64>| {
            let cells = self.nodes.iter().map(|n| value(n).map_or("-".to_owned(), |s| format!("{s:.1}")));
            rows.push(std::iter::once(title.to_owned()).chain(cells).collect());
        };
        row("power-on to agent start", &|n| n.progress.agent_started);
        for id in ids {
            row(&format!("  {id}"), &|n| n.progress.steps.iter().find(|s| s.id == id).map(|s| s.seconds));
        }
        row("power-on to agent finish", &|n| n.progress.agent_done);
        row("power-on to Ready", &|n| n.ready_after);
        table(rows, 1)
    }

    /// Writes why a node is not ready, and the end of its console log if that helps.
    fn write_not_ready(&self, f: &mut fmt::Formatter<'_>, node: &NodeResult) -> fmt::Result {
        writeln!(f, "{}", node.why_not_ready())?;
        // After one node has failed, `up` stops waiting for the others, so they are not at fault.
        let fares_well = node.is_on && node.progress.failure.is_none();
        if self.verdict == Verdict::Failed && fares_well || node.progress.phase == Phase::Waiting {
            return writeln!(f);
        }
        if let Some(reason) = &node.progress.failure {
            writeln!(f, "  remedy: {}", reason.remedy)?;
        }
        writeln!(f, "  console: {}", node.console.display())?;
        for line in &node.log_end {
            writeln!(f, "  | {line}")?;
        }
        writeln!(f)
    }

    fn write_verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cluster, seconds) = (&self.cluster, self.seconds);
        match self.verdict {
            Verdict::Ready => {
                writeln!(f, "{cluster} is up after {seconds:.0} s.")?;
                writeln!(
                    f,
                    "  to connect: kubectl --kubeconfig {} get nodes",
                    shell::argument(&self.kubeconfig)
                )
            }
            Verdict::Failed => {
                writeln!(f, "{cluster} is not up: a node failed. The nodes are left running.")
            }
            Verdict::TimedOut => {
                writeln!(
                    f,
                    "{cluster} is not up: timed out after {seconds:.0} s. The nodes are left running."
                )?;
                writeln!(f, "  to keep waiting: run `kindling up` again with a longer --timeout")
            }
            Verdict::Interrupted => {
                writeln!(f, "Interrupted. The nodes are left running.")?;
                writeln!(f, "  to keep waiting: run the same `kindling up` command again")
            }
        }
    }
}

impl fmt::Display for UpResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.nodes_table())?;
        if self.nodes.iter().any(|n| !n.progress.steps.is_empty()) {
            writeln!(f, "{}", self.phases_table())?;
        }
        if matches!(self.verdict, Verdict::Failed | Verdict::TimedOut) {
            self.nodes.iter().filter(|it| !it.ready).try_for_each(|node| self.write_not_ready(f, node))?;
            if let Some(error) = &self.api_error {
                writeln!(f, "the last request to the API server failed: {error}")?;
            }
        }
        if let Some(health) = self.health.as_ref().filter(|_| self.verdict != Verdict::Interrupted) {
            write!(f, "{health}")?;
        }
        self.write_verdict(f)?;
        let off: Vec<&str> = self
            .nodes
            .iter()
            .filter(|n| n.progress.phase == Phase::Waiting)
            .map(|n| n.machine.name.as_str())
            .collect();
        if !off.is_empty() {
            writeln!(
                f,
                "  not powered on yet: {}; run the same `kindling up` command again to start them",
                off.join(", ")
            )?;
        }
        // The binary as it was invoked, because it may not be in the PATH.
        let program = std::env::args().next().unwrap_or_else(|| "kindling".into());
        write!(f, "  to remove: {} down --state {}", shell::argument(program), shell::argument(&self.state))
    }
}
