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
            "{} is not there: missing machines, the VIP and an external etcd were not checked",
            cluster_file.display()
        ));
    }
    if json {
        println!(
            "{}",
            serde_json::to_string_pretty(&survey).expect("a survey has only types that JSON knows")
        );
    } else {
        println!("{survey}");
    }
    if survey.well { exit::DONE } else { exit::FAILED }
}

fn remedy(error: &host::kube::KubeError) -> &'static str {
    use host::kube::KubeError;
    match error {
        KubeError::Status { status: 401 | 403, .. } => {
            "the kubeconfig's certificate is of another cluster or has ended: `kindling new --renew`, then `kindling render`"
        }
        KubeError::Untrusted { .. } => "give the kubeconfig of this cluster with --kubeconfig",
        _ => {
            "neither the endpoint nor a control plane answers from here: read the machines' consoles; on a control plane `kindling status`"
        }
    }
}
