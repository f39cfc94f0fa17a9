//! `kindling status --cluster`.

use std::path::Path;

use super::admin::files;
use super::{ask, judge};
use model::status::exit;

/// Checks a cluster and prints the survey. Without a cluster file only what the API knows is checked.
pub fn run(cluster_file: &Path, kubeconfig: &Path, json: bool) -> u8 {
    let (config, cluster) = match files(kubeconfig, cluster_file) {
        Ok(both) => both,
        Err(code) => return code,
    };
    let answers = match ask::ask(&config, cluster.as_ref()) {
        Ok(answers) => answers,
        Err(error) => {
            eprintln!("kindling: {error}\n  remedy: {}", remedy(&error));
            return exit::FAILED;
        }
    };
    let mut survey = judge(&answers);
    if cluster.is_none() {
        survey.notes.push(format!(
            "{} does not exist: skipped the checks for missing nodes, the VIP and external etcd",
            cluster_file.display()
        ));
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&survey).expect("the cluster status serializes to JSON"));
    } else {
        println!("{survey}");
    }
    if survey.well { exit::DONE } else { exit::FAILED }
}

fn remedy(error: &host::kube::KubeError) -> &'static str {
    use host::kube::KubeError;
    match error {
        KubeError::Status { status: 401 | 403, .. } => {
            "run `kindling new --renew`, then `kindling render`: the kubeconfig's client certificate has expired or belongs to another cluster"
        }
        KubeError::Untrusted { .. } => "pass this cluster's kubeconfig with --kubeconfig",
        _ => {
            "check the node consoles: neither the endpoint nor any control plane node responds to this workstation; with a shell on a control plane node: `kindling status`"
        }
    }
}
