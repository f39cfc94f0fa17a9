//! Implements `kindling status` on a workstation.

use std::time::{Duration, Instant};

use super::flags::{ClusterAccess, CredentialFlag};
use super::output::print_results;
use crate::client::connector;
use crate::client::kubernetes;
use crate::client::node_api::{Fleet, reports, results};
use crate::console::Console;
use crate::health::node_reports::findings;
use crate::health::{self, Finding, Health, Reason};
use host::kube::KubeError;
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
    let (status, reports) = health::check(&config, cluster.as_ref(), fleet.as_ref());
    let mut status = status.map_err(|error| {
        let has_reports = reports.iter().any(|(_, report)| report.is_ok());
        let (what, remedy) = match kubernetes::check_not_expired(&config) {
            Err(expired) => (format!("{error}; {}", expired.cause), expired.remedy),
            Ok(()) => (error.to_string(), remedy(&error, has_reports).to_owned()),
        };
        if has_reports || json {
            let failure = Finding {
                reason: Reason::ApiUnavailable,
                about: "API".into(),
                what: what.clone(),
                remedy: remedy.clone(),
            };
            print_without_api(&reports, failure, json);
        }
        CliError::new(Exit::Failed, what, remedy)
    })?;
    if cluster.is_none() {
        status.notes.push(format!(
            "{} does not exist: skipped the checks for missing nodes, the VIP and external etcd",
            access.file.path().display()
        ));
    }
    Console { json }.result(&status, &status);
    Ok(if status.well { Exit::Done } else { Exit::Failed })
}

fn remedy(error: &KubeError, has_node_reports: bool) -> &'static str {
    match error {
        KubeError::Status { status: 401 | 403, .. } => {
            "the kubeconfig has been revoked, or belongs to another cluster: get a current one from `kindling kubeconfig` or `kindling operator add`"
        }
        KubeError::Untrusted { .. } => "pass this cluster's kubeconfig with --kubeconfig. After a key rotation, use the new one",
        _ if has_node_reports => error.remedy().unwrap_or("the Kubernetes API is unavailable: fix the faults that the nodes report"),
        _ => error.remedy().unwrap_or("check the node consoles: neither the endpoint nor any control plane node responds to this workstation"),
    }
}

/// Prints the nodes' reports if the Kubernetes API has failed.
fn print_without_api(reports: &[reports::Health<'_>], failure: Finding, json: bool) {
    if json {
        let (findings, reports) =
            ([vec![failure], findings(reports)].concat(), Vec::from_iter(reports.iter().map(results::entry)));
        println!(
            "{:#}",
            json!({ "version": 1, "state": Health::Unhealthy, "well": false, "findings": findings, "node_reports": reports })
        );
    } else {
        print_results(reports, false, || reports::describe(reports));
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
    let unready = || {
        let findings =
            health::check(&config, cluster.as_ref(), None).0.into_iter().flat_map(|it| it.findings);
        findings.filter(|it| it.reason == Reason::ComponentUnhealthy).collect()
    };
    health::settle(timeout, unready, waiting);
}
