//! Warns about conditions that may stall an upgrade or lose workloads. The operator decides whether to continue.

use super::compatibility::removed_apis;
use super::edits;
use super::plan::{ClusterState, from};
use super::warning::{Reason, Warning};
use crate::client::disruption::Forecast;
use crate::client::rollout::unhealthy;
use host::api::dns;
use host::api::objects::Pod;
use host::api::paths;
use host::kube::{Kube, KubeError};
use model::role::types::KubernetesVersion;

/// Checks the cluster and returns the warnings about an upgrade to Kubernetes version `to`.
pub fn warnings(
    kube: &Kube,
    before: &ClusterState<'_>,
    pods: &[Pod],
    forecast: &Forecast,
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
    found.extend(forecast.warnings().map(|(effect, text)| Reason::Disruption(effect.reason).because(text)));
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
    if from.is_some() {
        found.extend(edits::lost_to_kubeadm(kube, before, pods)?);
    }
    found.extend(edits::lost_to_flannel_update(kube)?);
    Ok(found)
}
