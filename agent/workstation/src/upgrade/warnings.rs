//! Warns about conditions that may stall an upgrade or lose workloads. The operator decides whether to continue.

use super::compatibility::removed_apis;
use super::edits;
use super::plan::{ClusterState, from, released_control_planes};
use super::warning::{Reason, Warning};
use crate::client::rollout::unhealthy;
use host::api::dns;
use host::api::objects::{Pod, PodDisruptionBudget};
use host::api::paths;
use host::api::read::Reader;
use host::kube::{Kube, KubeError};
use model::role::types::KubernetesVersion;
use model::text::output::short_list;

/// Checks the cluster and returns the warnings about an upgrade to Kubernetes version `to`.
pub fn warnings(
    kube: &Kube,
    before: &ClusterState<'_>,
    pods: &[Pod],
    to: KubernetesVersion,
) -> Result<Vec<Warning>, KubeError> {
    let mut found = Vec::new();
    let from = from(before).filter(|from| *from != to);
    if let Some(from) = from {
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
                "PodDisruptionBudget {name} currently allows no disruptions: the upgrade may stop at a node drain that must evict one of the budget's pods, unless their operator removes the budget first, as Longhorn does"
            )));
        }
    }
    found.extend(pods.iter().filter_map(without_controller).chain(with_empty_dir(pods)));
    found.extend(
        unhealthy::describe(&unhealthy::find(pods)).map(|text| Reason::UnhealthyDaemonSet.because(text)),
    );
    if !dns::pods(kube)?.iter().any(Pod::is_available) {
        found.push(
            Reason::DnsUnavailable.because(
                "no cluster DNS pod is ready: the health checks may be unable to test the nodes' pod network"
                    .into(),
            ),
        );
    }
    let released = released_control_planes(before);
    if !released.is_empty() {
        found.push(Reason::UnsignedAssignments.because(format!(
            "the agent on {} cannot sign task assignments or check rebooted nodes: during this upgrade, nodes accept unsigned assignments, and are checked only while a newer agent coordinates",
            short_list(&released)
        )));
    }
    if from.is_some() {
        found.extend(edits::lost_to_kubeadm(kube, before, pods, !released.is_empty())?);
    }
    found.extend(edits::lost_to_flannel_update(kube)?);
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
