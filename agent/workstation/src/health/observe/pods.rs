//! Reads the pods that health depends on, without listing all pods of the cluster.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use super::concurrent::each;
use super::queries::Queries;
use crate::health::addons::is_dns;
use crate::health::observation::ByNode;
use crate::health::{Api, Part, Probe};
use host::api::addons::NAMESPACES;
use host::api::events::Event;
use host::api::objects::{Node, Pod};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::kube::KubeError;
use model::node_api::views::NodeStatus;

/// The port of CoreDNS's `ready` plugin, as kubeadm configures it.
const DNS_READY_PORT: u16 = 8181;
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit on the pods that are read because of an event. The kubelet repeats the events of a pod that stays stuck, so
/// those are the newest.
const MAX_EVENT_PODS: usize = 64;
/// The limit on the workers whose pods are listed. In a larger cluster, these are the workers whose node API has failed.
const MAX_LISTED_WORKERS: usize = 32;

/// Adds the pods that `pods` lacks.
pub fn merge(pods: &mut Vec<Pod>, more: Vec<Pod>) {
    let mut known = BTreeSet::from_iter(pods.iter().map(|it| it.metadata.full_name()));
    pods.extend(more.into_iter().filter(|it| known.insert(it.metadata.full_name())));
}

impl Queries<'_> {
    pub(super) fn system_pods(&self, has_all_pods: bool) -> Result<Vec<Pod>, KubeError> {
        if has_all_pods {
            return self.kube.list(None);
        }
        let lists = each(&NAMESPACES, |namespace| self.kube.list(Some(namespace)));
        Ok(lists.into_iter().collect::<Result<Vec<Vec<Pod>>, _>>()?.into_iter().flatten().collect())
    }

    pub(super) fn start_failures(&self) -> Vec<Event> {
        let list = |reason: &&str| self.or_gap(Part::Events, self.kube.items(&paths::pod_events(reason)));
        each(&[Event::FAILED_MOUNT, Event::FAILED_SANDBOX], list).concat()
    }

    /// Reads the pods that may claim one of Kindling's ports, and the pods of the events. A pod that cannot start again
    /// after a reboot or a restore keeps the phase Running, so no field selector finds it.
    pub(super) fn other_pods(&self, api: &Api, reports: &ByNode<NodeStatus>) -> Vec<Pod> {
        let is_silent = |node: &&Node| node.is_ready() && matches!(reports.get(node.name()), Some(Err(_)));
        let (planes, workers): (Vec<_>, Vec<_>) = api.nodes.iter().partition(|it| it.is_control_plane());
        let is_small = workers.len() <= MAX_LISTED_WORKERS;
        let workers = workers.into_iter().filter(|it| is_small || is_silent(it)).take(MAX_LISTED_WORKERS);
        let nodes = Vec::from_iter(planes.into_iter().chain(workers));
        let on_nodes = each(&nodes, |node| self.or_gap(Part::OtherPods, self.kube.pods_on(node.name())));

        let mut known = BTreeSet::from_iter(api.pods.iter().map(|it| it.metadata.uid.as_str()));
        let mut events = Vec::from_iter(&api.events);
        events.sort_by_key(|it| Reverse(it.last_timestamp));
        let objects = events.into_iter().map(|it| &it.involved_object).filter(|it| known.insert(&it.uid));
        let of_events = each(&Vec::from_iter(objects.take(MAX_EVENT_PODS)), |it| {
            self.or_gap(Part::OtherPods, self.kube.find_object(Some(&it.namespace), &it.name))
        });
        on_nodes.into_iter().flatten().chain(of_events.into_iter().flatten()).collect()
    }

    pub(super) fn volumes(&self, pods: &[Pod]) -> Vec<Value> {
        if !pods.iter().any(|pod| pod.claims() > 0 && !pod.is_over() && !pod.runs()) {
            return Vec::new();
        }
        self.or_gap(Part::Volumes, self.kube.items(paths::PERSISTENT_VOLUMES))
    }

    /// Probes each CoreDNS pod through the API server. With two or more nodes, at least one pod is on another node than
    /// that server.
    pub(super) fn probe_dns_pods(&self, pods: &[Pod]) -> Vec<Probe> {
        // A terminating pod stays Ready for a while, but CoreDNS has already closed the port.
        let is_serving = |pod: &Pod| is_dns(pod) && pod.is_available();
        // The deletion may also start during the probe.
        let still_serves = |pod: &Pod| {
            let current = self.kube.find_object::<Pod>(Some(KUBE_SYSTEM), pod.name());
            current.map_or(true, |it| it.as_ref().is_some_and(is_serving))
        };
        let probe = |pod: &&Pod| {
            let path = paths::pod_proxy(KUBE_SYSTEM, pod.name(), DNS_READY_PORT, "/ready");
            let error = match self.kube.within(PROBE_TIMEOUT).get(&path) {
                Ok(_) => None,
                Err(error) if error.status() == Some(403) => {
                    return self.or_gap(Part::PodNetwork, Err(error));
                }
                Err(_) if !still_serves(pod) => return None,
                Err(KubeError::Unreachable { timed_out: true, .. }) => {
                    Some(format!("no response within {} s", PROBE_TIMEOUT.as_secs()))
                }
                Err(error) => Some(error.to_string()),
            };
            Some(Probe { name: pod.node()?.to_owned(), error })
        };
        each(&Vec::from_iter(pods.iter().filter(|pod| is_serving(pod))), probe)
            .into_iter()
            .flatten()
            .collect()
    }
}
