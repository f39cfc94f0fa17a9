//! Implements `kindling status --cluster`, and connects the other commands to the same API server.

use std::time::Duration;

use super::{Finding, Reason, ask, consistency, drift, judge, node_reports};
use crate::access::ClusterAccess;
use crate::admin_key::AdminKey;
use crate::cluster_file::Cluster;
use crate::connector;
use crate::remote::{CredentialFlag, health};
use host::kube::{Kube, KubeError};
use model::error::{CliError, CliResult, Exit};

/// The timeout for requests that a command depends on. It equals the API server's `--request-timeout`, so that a busy
/// server is not mistaken for an unreachable one.
const API_TIMEOUT: Duration = Duration::from_secs(60);

/// Connects to the endpoint, or to any control plane node, as an administrator.
pub fn connect(access: &ClusterAccess) -> Result<(Kube, Option<Cluster>), CliError> {
    connect_to_sign(access).map(|(kube, cluster, _)| (kube, cluster))
}

/// Like [`connect`], but also returns the kubeconfig's client key, for a command that gives orders to the nodes.
pub fn connect_to_sign(access: &ClusterAccess) -> Result<(Kube, Option<Cluster>, AdminKey), CliError> {
    let (config, cluster) = access.load()?;
    let (kube, ..) = ask::reach(&config, cluster.as_ref()).map_err(ask::refused)?;
    Ok((kube.within(API_TIMEOUT), cluster, AdminKey::of(config)))
}

/// Checks a cluster and prints the result. Without a cluster file, only what the API reports is checked.
pub fn run(access: &ClusterAccess, credential: &CredentialFlag, json: bool) -> CliResult {
    let (config, cluster) = access.load()?;
    let is_forwarded = connector::is_forwarded_port(&config.server()) && !credential.is_given();
    let fleet = (!is_forwarded && credential.is_available(&access.file))
        .then(|| credential.connect(&access.file))
        .transpose()?;
    let (answers, reports) = std::thread::scope(|scope| {
        let reports = scope
            .spawn(|| fleet.as_ref().map(|fleet| health::collect(fleet, &fleet.all())).unwrap_or_default());
        (ask::ask(&config, cluster.as_ref()), reports.join().expect("querying the nodes does not panic"))
    });
    let answers = answers.map_err(|error| {
        let has_reports = reports.iter().any(|(_, report)| report.is_ok());
        let (what, remedy) = (error.to_string(), remedy(&error, has_reports).to_owned());
        if has_reports {
            let failure = Finding {
                reason: Reason::ApiUnavailable,
                about: "API".into(),
                what: what.clone(),
                remedy: remedy.clone(),
            };
            node_reports::print_without_api(&reports, failure, json);
        }
        CliError::new(Exit::Failed, what, remedy)
    })?;
    let mut survey = judge(&answers);
    if let Some(cluster) = &cluster {
        survey.findings.extend(consistency::roles(cluster, &answers.nodes));
        if cluster.host.kubelet_certificates
            && let Ok((kube, ..)) = ask::reach(&config, Some(cluster))
        {
            survey.findings.extend(consistency::serving_certificates(&kube, &answers.nodes));
        }
    }
    survey.findings.extend(fleet.as_ref().and_then(|fleet| consistency::newest_snapshot(fleet, &reports)));
    node_reports::add(&mut survey, &reports);
    if let Some((fleet, ca)) = fleet.as_ref().zip(config.ca.parse().ok()) {
        drift::add(&mut survey, fleet, &ca, &answers.nodes, &reports);
    }
    survey.notes.extend(connector::describe());
    if cluster.is_none() {
        survey.notes.push(format!(
            "{} does not exist: skipped the checks for missing nodes, the VIP and external etcd",
            access.file.path().display()
        ));
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&survey).expect("the cluster status serializes to JSON"));
    } else {
        println!("{survey}");
    }
    Ok(if survey.well { Exit::Done } else { Exit::Failed })
}

fn remedy(error: &KubeError, has_node_reports: bool) -> &'static str {
    match error {
        KubeError::Status { status: 401 | 403, .. } => {
            "run `kindling secrets renew`, then `kindling render`: the kubeconfig's client certificate has expired or belongs to another cluster"
        }
        KubeError::Untrusted { .. } => "pass this cluster's kubeconfig with --kubeconfig",
        _ if has_node_reports => error.remedy().unwrap_or("the Kubernetes API is unavailable: fix the faults that the nodes report"),
        _ => error.remedy().unwrap_or("check the node consoles: neither the endpoint nor any control plane node responds to this workstation"),
    }
}
