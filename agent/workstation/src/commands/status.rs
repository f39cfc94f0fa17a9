//! Implements `kindling status` on a workstation.

use std::time::{Duration, Instant};

use super::flags::{ClusterAccess, CredentialFlag};
use crate::client::connector;
use crate::client::node_api::{Fleet, reports, results};
use crate::console::Console;
use crate::health::{self, ClusterStatus, Finding, Observation, Observer, Reason};
use model::error::{CliError, CliResult, Exit};
use serde_json::json;

/// The first two startup probes take 20 s, and a new kubelet may report a pod up to a minute after its start.
const STATIC_POD_TIMEOUT: Duration = Duration::from_secs(90);

/// Checks a cluster and prints the result. Without a cluster file, only what the API reports is checked.
pub fn run(access: &ClusterAccess, credential: &CredentialFlag, json: bool) -> CliResult {
    let (config, cluster) = access.load()?;
    let is_forwarded = connector::is_forwarded_port(&config.server()) && !credential.is_given();
    let fleet = (!is_forwarded && credential.is_available(&access.file))
        .then(|| credential.connect(&access.file))
        .transpose()?;
    let observed = Observer::new(Some(config), cluster.as_ref(), fleet.as_ref()).with_drift().observe();
    let mut status = health::evaluate(cluster.as_ref(), &observed);
    if let Some(failure) = status.findings.iter().find(|it| it.reason == Reason::ApiUnavailable) {
        print_without_api(fleet.as_ref(), &observed, &status, json);
        return Err(CliError::new(Exit::Failed, &failure.what, &failure.remedy));
    }
    if cluster.is_none() {
        status.notes.push(format!(
            "{} does not exist: skipped the checks for missing nodes, the VIP and external etcd",
            access.file.path().display()
        ));
    }
    Console { json }.result(&status, &status);
    Ok(if status.well { Exit::Done } else { Exit::Failed })
}

/// Prints the nodes' reports and the findings if the Kubernetes API has failed.
fn print_without_api(fleet: Option<&Fleet>, observed: &Observation, status: &ClusterStatus, json: bool) {
    let nodes = fleet.iter().flat_map(|it| &it.cluster.nodes);
    let reports = nodes.filter_map(|node| Some((node, observed.reports.get(node.name.as_str())?.clone())));
    let reports = Vec::from_iter(reports);
    if json {
        let ClusterStatus { version, state, well, findings, notes, .. } = status;
        let reports = Vec::from_iter(reports.iter().map(results::entry));
        println!(
            "{:#}",
            json!({ "version": version, "state": state, "well": well, "findings": findings, "notes": notes, "node_reports": reports })
        );
    } else if observed.responses().next().is_some() {
        println!("{}", reports::table_of(&reports));
        status
            .findings
            .iter()
            .filter(|it| it.reason != Reason::ApiUnavailable)
            .for_each(|it| println!("{it}"));
    }
}

/// Prints each node's progress until all nodes are ready. With `json`, prints one object per line.
pub fn watch(access: &ClusterAccess, fleet: &Fleet, timeout: Duration, json: bool) -> CliResult {
    let start = Instant::now();
    let print = |report: &reports::Health<'_>| {
        if json {
            return println!("{}", results::entry(report));
        }
        println!("[{:>4}s] {}: {}", start.elapsed().as_secs(), report.0.name, reports::summary(&report.1));
        for fault in report.1.iter().filter_map(|status| status.faults.first()) {
            println!("        remedy: {}", model::text::hidden::shown(&fault.remedy));
        }
    };
    reports::wait(fleet, &fleet.all(), timeout, |it| it.as_ref().is_ok_and(reports::is_ready), print)?;
    wait_for_static_pods(access, timeout.saturating_sub(start.elapsed()).min(STATIC_POD_TIMEOUT), |it| {
        let seconds = start.elapsed().as_secs();
        Console { json }.print(format!("[{seconds:>4}s] waiting for {} to be ready", it.about));
    });
    if !json {
        println!("all {} nodes are ready", fleet.cluster.nodes.len());
    }
    Ok(Exit::Done)
}

/// A bootstrap ends before the startup probes of its static pods have passed, and `status` would report these pods. The
/// wait is only a convenience: `--watch` needs no access to the Kubernetes API, and its result depends only on the nodes.
fn wait_for_static_pods(access: &ClusterAccess, timeout: Duration, waiting: impl Fn(&Finding)) {
    let Ok((config, cluster)) = access.load() else { return };
    let observer = Observer::new(Some(config), cluster.as_ref(), None);
    let unready = || {
        let findings = health::evaluate(cluster.as_ref(), &observer.observe()).findings.into_iter();
        findings.filter(|it| it.reason == Reason::ComponentUnhealthy).collect()
    };
    health::settle(timeout, unready, waiting);
}
