//! Implements `kindling status --cluster`, and connects the other commands to the same API server.

use std::time::Duration;

use super::{ask, judge};
use crate::access::ClusterAccess;
use crate::admin_key::AdminKey;
use crate::cluster_file::Cluster;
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
pub fn run(access: &ClusterAccess, json: bool) -> CliResult {
    let (config, cluster) = access.load()?;
    let answers = ask::ask(&config, cluster.as_ref())
        .map_err(|error| CliError::new(Exit::Failed, error.to_string(), remedy(&error)))?;
    let mut survey = judge(&answers);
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

fn remedy(error: &KubeError) -> &'static str {
    match error {
        KubeError::Status { status: 401 | 403, .. } => {
            "run `kindling secrets renew`, then `kindling render`: the kubeconfig's client certificate has expired or belongs to another cluster"
        }
        KubeError::Untrusted { .. } => "pass this cluster's kubeconfig with --kubeconfig",
        _ => error.remedy().unwrap_or(            "check the node consoles: neither the endpoint nor any control plane node responds to this workstation; with a shell on a control plane node: `kindling status`"),
    }
}
