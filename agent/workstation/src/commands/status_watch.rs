//! Implements `kindling status --watch`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use super::flags::ClusterAccess;
use crate::client::node_api::{Fleet, reports, results};
use crate::console::Console;
use crate::health::done::{Ending, Expectation};
use crate::health::{Observation, Observer};
use host::api::kubeconfig::Kubeconfig;
use model::error::{CliError, CliResult, Exit};
use model::status::State;
use model::text::hidden::shown;

/// Prints each node's progress until the cluster is healthy. With `json`, prints one object per line.
pub fn run(access: &ClusterAccess, fleet: &Fleet, timeout: Duration, json: bool) -> CliResult {
    let (config, expectation) = (kubeconfig(access)?, Expectation::healthy(&fleet.cluster.nodes));
    let mut progress =
        Progress { fleet, console: Console { json }, start: Instant::now(), summaries: BTreeMap::new() };
    // A request to an API that does not exist yet takes until its timeout, and would delay the nodes' lines.
    let (mut booting, mut has_booted) =
        (Ending::without_baseline(Observer::new(None, None, Some(fleet))), false);
    let mut verdict = booting.watch(&expectation, timeout, |observed, verdict| {
        progress.nodes(observed);
        let mut reports = observed.reports.values();
        has_booted =
            verdict.is_done() || reports.all(|it| it.as_ref().is_ok_and(|it| it.agent == Some(State::Done)));
        if has_booted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    if has_booted {
        let (mut ending, mut reported) =
            (booting.with_observer(Observer::new(config, None, Some(fleet))), None);
        let left = timeout.saturating_sub(progress.start.elapsed());
        verdict = ending.watch(&expectation, left, |observed, verdict| {
            progress.nodes(observed);
            verdict.waiting_since(&mut reported).inspect(|text| progress.line(&format!("waiting: {text}")));
            ControlFlow::Continue(())
        });
    } else {
        verdict.unchecked.clear();
    }
    verdict.timed_out_after = verdict.timed_out_after.map(|_| timeout);
    verdict.to_string().lines().for_each(|line| progress.console.print(line));
    if let Some((cause, remedy)) = verdict.error() {
        return Err(CliError::new(Exit::Failed, cause, remedy));
    }
    if !json {
        println!("all {} nodes are ready", fleet.cluster.nodes.len());
    }
    Ok(Exit::Done)
}

/// Returns the kubeconfig that `kindling status` uses. An operator who has only a credential watches only the nodes.
fn kubeconfig(access: &ClusterAccess) -> Result<Option<Kubeconfig>, CliError> {
    match access.load() {
        Ok((config, _)) => Ok(Some(config)),
        Err(_) if access.kubeconfig.is_none() && !access.file.directory().kubeconfig().exists() => Ok(None),
        Err(error) => Err(error),
    }
}

struct Progress<'f> {
    fleet: &'f Fleet,
    console: Console,
    start: Instant,
    /// What was last printed of each node.
    summaries: BTreeMap<&'f str, String>,
}

impl Progress<'_> {
    fn line(&self, text: &str) {
        self.console.print(format!("[{:>4}s] {text}", self.start.elapsed().as_secs()));
    }

    /// Prints the nodes that have changed.
    fn nodes(&mut self, observed: &Observation) {
        for node in &self.fleet.cluster.nodes {
            let Some(report) = observed.reports.get(node.name.as_str()) else { continue };
            let summary = reports::summary(report);
            if self.summaries.insert(node.name.as_str(), summary.clone()).as_ref() == Some(&summary) {
                continue;
            }
            if self.console.json {
                self.console.event(&results::entry(&(node, report.clone())));
                continue;
            }
            self.line(&format!("{}: {summary}", node.name));
            for fault in report.iter().filter_map(|status| status.faults.first()) {
                println!("        remedy: {}", shown(&fault.remedy));
            }
        }
    }
}
