//! Warns about conditions that may stall an upgrade or lose workloads. The operator decides whether to continue.

use serde::Serialize;

use super::fits::removed_apis;
use host::api::objects::{Pod, PodDisruptionBudget};
use host::api::paths;
use host::api::read::Reader;
use host::kube::{Kube, KubeError};
use model::role::types::KubernetesVersion;
use model::text::output::short_list;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    RemovedApiInUse,
    BlockingDisruptionBudget,
    PodWithoutController,
    EmptyDirData,
    PodsNotChecked,
    NoClusterFile,
}

#[derive(Debug, Serialize)]
pub struct Warning {
    pub reason: Reason,
    pub message: String,
}

impl Reason {
    pub fn because(self, message: String) -> Warning {
        Warning { reason: self, message }
    }
}

/// Checks the cluster and returns the warnings about an upgrade from Kubernetes version `from` to version `to`.
pub fn warnings(
    kube: &Kube,
    from: Option<KubernetesVersion>,
    to: KubernetesVersion,
) -> Result<Vec<Warning>, KubeError> {
    let mut found = Vec::new();
    if let Some(from) = from.filter(|from| *from != to) {
        for api in removed_apis(&kube.get(paths::METRICS)?, from, to) {
            found.push(Reason::RemovedApiInUse.because(format!(
                "Kubernetes {to} no longer serves {api}, but a client still requests this API"
            )));
        }
    }
    for budget in kube.list::<PodDisruptionBudget>(None)? {
        if budget.status.expected_pods > 0 && budget.status.disruptions_allowed == 0 {
            let name = budget.metadata.full_name();
            found.push(Reason::BlockingDisruptionBudget.because(format!(
                "PodDisruptionBudget {name} currently allows no disruptions: the upgrade would stop at the first node drain that must evict one of the budget's pods"
            )));
        }
    }
    // A large cluster's pod list may exceed the response size limit. That must not block the upgrade.
    match kube.list::<Pod>(None) {
        Ok(pods) => found.extend(pods.iter().filter_map(without_controller).chain(with_empty_dir(&pods))),
        Err(error) => found.push(Reason::PodsNotChecked.because(format!(
            "cannot check for pods without a controller (a drain deletes such pods permanently): {error}"
        ))),
    }
    Ok(found)
}

fn without_controller(pod: &Pod) -> Option<Warning> {
    (pod.metadata.owner_references.is_empty() && !pod.is_over() && !pod.stays()).then(|| {
        Reason::PodWithoutController.because(format!(
            "pod {} has no controller and will not be recreated after its node is drained",
            pod.metadata.full_name()
        ))
    })
}

/// Returns one warning that lists the pods whose emptyDir volumes a drain would delete, if there are any such pods.
fn with_empty_dir(pods: &[Pod]) -> Option<Warning> {
    let loses_data = |pod: &&Pod| {
        !pod.is_over() && !pod.stays() && pod.spec.volumes.iter().any(|volume| volume.empty_dir.is_some())
    };
    let names: Vec<String> = pods.iter().filter(loses_data).map(|pod| pod.metadata.full_name()).collect();
    (!names.is_empty()).then(|| {
        Reason::EmptyDirData.because(format!(
            "draining deletes the data in the emptyDir volumes of these pods: {}",
            short_list(&names)
        ))
    })
}
