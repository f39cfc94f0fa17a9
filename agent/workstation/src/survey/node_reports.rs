//! Adds what the nodes report through the node API to `kindling status --cluster`, and implements `--watch`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{Finding, Health, Reason, Survey};
use crate::remote::results::{self, successes};
use crate::remote::{Fleet, health};
use model::error::{CliResult, Exit};
use model::text::output::short_list;

fn findings(reports: &[health::Health<'_>]) -> Vec<Finding> {
    let faults =
        successes(reports).flat_map(|(node, status)| status.faults.iter().map(move |fault| (node, fault)));
    faults
        .map(|(node, fault)| Finding {
            reason: Reason::NodeFault,
            about: node.name.to_string(),
            what: format!("{}: {}", health::subject(fault), fault.cause),
            remedy: fault.remedy.clone(),
        })
        .collect()
}

/// An unreachable node API is only a note, because this workstation may have no route to the nodes.
pub fn add(survey: &mut Survey, reports: &[health::Health<'_>]) {
    survey.findings.extend(findings(reports));
    if !survey.findings.is_empty() {
        (survey.state, survey.well) = (Health::Unhealthy, false);
    }
    let failed: Vec<String> =
        reports.iter().filter(|(_, it)| it.is_err()).map(|(node, _)| node.name.to_string()).collect();
    if !failed.is_empty() {
        survey.notes.push(format!(
            "cannot query the node API of {}: run `kindling node status` for the cause",
            short_list(&failed)
        ));
    }
}

/// Prints the nodes' reports if the Kubernetes API has failed.
pub fn print_without_api(reports: &[health::Health<'_>], failure: Finding, json: bool) {
    if json {
        let (findings, reports) =
            ([vec![failure], findings(reports)].concat(), Vec::from_iter(reports.iter().map(results::entry)));
        println!(
            "{:#}",
            json!({ "version": 1, "state": Health::Unhealthy, "well": false, "findings": findings, "node_reports": reports })
        );
    } else {
        results::print(reports, false, || health::describe(reports));
    }
}

/// Prints each node's progress until all nodes are ready. With `json`, prints one object per line.
pub fn watch(fleet: &Fleet, timeout: Duration, json: bool) -> CliResult {
    let start = Instant::now();
    let print = |report: &health::Health<'_>| {
        if json {
            return println!("{}", results::entry(report));
        }
        println!("[{:>4}s] {}: {}", start.elapsed().as_secs(), report.0.name, health::summary(&report.1));
        for fault in report.1.iter().filter_map(|status| status.faults.first()) {
            println!("        remedy: {}", model::text::hidden::shown(&fault.remedy));
        }
    };
    health::wait(fleet, &fleet.all(), timeout, |it| it.as_ref().is_ok_and(health::is_ready), print)?;
    if !json {
        println!("all {} nodes are ready", fleet.cluster.nodes.len());
    }
    Ok(Exit::Done)
}
