//! Implements `kindling status` on a workstation.

use super::flags::{ClusterAccess, CredentialFlag};
use crate::client::connector;
use crate::client::node_api::{Fleet, reports, results};
use crate::console::Console;
use crate::health::{self, ClusterStatus, Observation, Observer, Reason};
use model::error::{CliError, CliResult, Exit};
use serde_json::json;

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
    Ok(if status.findings.is_empty() { Exit::Done } else { Exit::Failed })
}

/// Prints the nodes' reports and the findings if the Kubernetes API has failed.
fn print_without_api(fleet: Option<&Fleet>, observed: &Observation, status: &ClusterStatus, json: bool) {
    let nodes = fleet.iter().flat_map(|it| &it.cluster.nodes);
    let reports = nodes.filter_map(|node| Some((node, observed.reports.get(node.name.as_str())?.clone())));
    let reports = Vec::from_iter(reports);
    if json {
        let ClusterStatus { version, state, findings, notes, .. } = status;
        let reports = Vec::from_iter(reports.iter().map(results::entry));
        println!(
            "{:#}",
            json!({ "version": version, "state": state, "findings": findings, "notes": notes, "node_reports": reports })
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
