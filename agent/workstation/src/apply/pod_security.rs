//! Finds the running workloads whose pods could not be recreated once Pod Security is enforced.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use super::baseline::violations;
use crate::client::diff::Diff;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::project::cluster_file::Cluster;
use host::api::objects::{Namespace, Pod};
use host::api::paths;
use host::api::read::Reader;
use host::kube::KubeError;

/// The key under which a node reports a change of the API server's admission configuration.
const CONFIGURATION_KEY: &str = "files.kindling-admission.yaml";
const ENFORCE_LABEL: &str = "pod-security.kubernetes.io/enforce";

/// Returns a refusal for each such workload, if `diff` changes what Pod Security enforces.
pub fn refusals(api: &impl Reader, cluster: &Cluster, diff: &Diff) -> Result<Vec<Refusal>, KubeError> {
    let changes = diff.changes().any(|change| change.key == CONFIGURATION_KEY);
    let Some(exempt) = cluster.pod_security_exempt.as_ref().filter(|_| changes) else {
        return Ok(Vec::new());
    };
    let mut refusals = Vec::new();
    for Namespace { metadata } in api.list(None)? {
        let name = &metadata.name;
        if exempt.contains(name) || metadata.is_labelled(ENFORCE_LABEL, "privileged") {
            continue;
        }
        let mut rejected = BTreeMap::<_, BTreeSet<_>>::new();
        let path = paths::collection::<Pod>(Some(name));
        for item in api.items::<Value>(&path)? {
            let pod = Pod::deserialize(&item)
                .map_err(|error| KubeError::Answer { path: path.clone(), reason: error.to_string() })?;
            let ((kind, workload), failed) = (pod.workload(), violations(&item, cluster.kubernetes));
            if !pod.is_over() && !failed.is_empty() {
                rejected.entry(format!("{kind} {name}/{workload}")).or_default().extend(failed);
            }
        }
        refusals.extend(rejected.into_iter().map(|(workload, failed)| {
            Refusal::new(
                Reason::PodSecurityViolation,
                format!("Pod Security would reject the pods of {workload}: {}", Vec::from_iter(failed).join(", ")),
                format!(
                    "run `kubectl label --overwrite namespace {name} {ENFORCE_LABEL}=privileged`, or add the namespace to `security.pod_security_exempt`. To continue anyway, add --ignore-pod-security"
                ),
            )
        }));
    }
    Ok(refusals)
}
