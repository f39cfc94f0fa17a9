//! Warns about conditions that may stall an upgrade or lose workloads. The operator decides whether to continue.

use super::fits::removed_apis;
use host::api::objects::{List, Pod, PodDisruptionBudget};
use host::api::read::Reader;
use host::kube::{Kube, KubeError};
use model::role::types::KubernetesVersion;

/// Returns one line for each warning about an upgrade from `from` to `to`.
pub fn warnings(
    kube: &Kube,
    from: Option<KubernetesVersion>,
    to: KubernetesVersion,
) -> Result<Vec<String>, KubeError> {
    let mut found = Vec::new();
    if let Some(from) = from.filter(|from| *from != to) {
        for api in removed_apis(&kube.get("/metrics")?, from, to) {
            found.push(format!("{to} no longer serves {api}, but a client still requests this API"));
        }
    }
    for budget in kube.read::<List<PodDisruptionBudget>>("/apis/policy/v1/poddisruptionbudgets")?.items {
        if budget.status.expected_pods > 0 && budget.status.disruptions_allowed == 0 {
            let name = budget.metadata.full_name();
            found.push(format!(
                "PodDisruptionBudget {name} currently allows no disruptions: the upgrade would stop when it drains a node with one of its pods"
            ));
        }
    }
    // A large cluster's pod list may exceed the response size limit. That must not block the upgrade.
    match kube.read::<List<Pod>>("/api/v1/pods") {
        Ok(pods) => found.extend(pods.items.iter().filter_map(without_controller)),
        Err(error) => found.push(format!(
            "cannot check for pods without a controller, which are lost when their node is drained: {error}"
        )),
    }
    Ok(found)
}

fn without_controller(pod: &Pod) -> Option<String> {
    (pod.metadata.owner_references.is_empty() && !pod.is_over() && !pod.stays()).then(|| {
        format!(
            "pod {} has no controller and will not be recreated after its node is drained",
            pod.metadata.full_name()
        )
    })
}
