//! Whether packets pass between the pod networks of two nodes. Where a switch or a hypervisor drops them every Node is Ready, and nothing
//! else shows it.

use super::Evaluator;
use crate::health::{Finding, Probe, Reason};

const REMEDY: &str = "allow the VXLAN UDP port (8472, unless changed in [flannel]) between all nodes. If some or all TCP packets are still lost, the hypervisor may be dropping VXLAN traffic: set a different `vxlan_port` or `backend`, then run `kindling apply --dry-run` for the steps";

impl Evaluator<'_> {
    pub(super) fn pod_network(&mut self) {
        for Probe { name, error } in &self.api.reached {
            if let Some(error) =
                error.as_ref().filter(|_| self.is_up(name) && self.without_pod_network.is_empty())
            {
                let what = format!("the API server cannot reach the pods on {name}: {error}");
                self.add(
                    Finding::new(Reason::PodNetworkUnreachable, "pod network", what, REMEDY)
                        .on(name.as_str()),
                );
            }
        }
    }
}
