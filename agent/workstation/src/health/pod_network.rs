//! Whether packets pass between the pod networks of two nodes. Where a switch or a hypervisor drops them every Node is Ready, and nothing
//! else shows it.

use std::time::Duration;

use super::Probe;
use super::evaluate::{Evaluator, is_dns};
use super::finding::Reason;
use host::api::objects::Pod;
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::kube::{Kube, KubeError};

/// The port of CoreDNS's `ready` plugin, as kubeadm configures it.
const READY_PORT: u16 = 8181;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Probes each CoreDNS pod through the API server. With two or more nodes, at least one pod is on another node than
/// that server.
pub(super) fn reached(kube: &Kube, pods: &[Pod]) -> Vec<Probe> {
    let ask = |pod: &Pod| {
        let path = paths::pod_proxy(KUBE_SYSTEM, pod.name(), READY_PORT, "/ready");
        let error = match kube.within(TIMEOUT).get(&path) {
            Ok(_) => None,
            Err(KubeError::Unreachable { timed_out: true, .. }) => {
                Some(format!("no response within {} s", TIMEOUT.as_secs()))
            }
            Err(error) => Some(error.to_string()),
        };
        Some(Probe { name: pod.node()?.to_owned(), error })
    };
    // A terminating pod stays Ready for a while, but CoreDNS has already closed the port.
    let is_serving = |pod: &Pod| is_dns(pod) && pod.is_ready() && pod.metadata.deletion_timestamp.is_none();
    // The deletion may also start during the probe.
    let still_serves = |pod: &Pod| {
        kube.find_object::<Pod>(Some(KUBE_SYSTEM), pod.name())
            .map_or(true, |it| it.as_ref().is_some_and(is_serving))
    };
    let probe = |pod: &Pod| ask(pod).filter(|probe| probe.error.is_none() || still_serves(pod));
    pods.iter().filter(|pod| is_serving(pod)).filter_map(probe).collect()
}

impl Evaluator<'_> {
    pub(super) fn pod_network(&mut self) {
        for Probe { name, error } in &self.observed.reached {
            if let Some(error) = error.as_ref().filter(|_| self.ready(name)) {
                self.find(
                    Reason::PodNetworkUnreachable,
                    "pod network",
                    format!("the API server cannot reach the pods on {name}: {error}"),
                    "allow the VXLAN UDP port (8472, unless changed in [flannel]) between all nodes. If some or all TCP packets are still lost, the hypervisor may be dropping VXLAN traffic: set a different `vxlan_port` or `backend`, then run `kindling apply --dry-run` for the steps",
                );
            }
        }
    }
}
