//! Finds the pods that a node's fault keeps from starting. Any other failure of a user's pod is no finding.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use time::Duration;

use super::Evaluator;
use crate::health::{Finding, Reason, addons};
use host::api::events::Event;
use host::api::objects::{self, Pod, Truth};
use host::api::volumes::PersistentVolume;
use model::text::output::short_list;

/// The kubelet repeats an event at least every five minutes while its cause lasts (client-go's spam filter).
const MAX_EVENT_AGE: Duration = Duration::minutes(12);
/// The messages for a missing directory of a `local` and of a `hostPath` volume (kubernetes/pkg/volume).
const MISSING_PATH: [&str; 2] = ["does not exist", "hostPath type check failed"];
/// Parts of the messages, in lower case, for a sandbox that the pod's own specification makes impossible.
const CAUSED_BY_POD: [&str; 9] = [
    "no runtime for",
    "runtimeclass",
    "runtimehandler",
    "sysctl",
    "/proc/sys/",
    "oom-killed",
    "user namespace",
    "fqdn",
    "network-attachment",
];

fn claims(pod: &Pod) -> impl Iterator<Item = &str> {
    pod.spec.volumes.iter().filter_map(|it| Some(it.persistent_volume_claim.as_ref()?.claim_name.as_str()))
}

impl<'a> Evaluator<'a> {
    /// Returns the kubelet's latest reason for not starting the pod, if the pod still has no sandbox.
    pub(super) fn start_failure(&self, pod: &Pod) -> Option<&'a Event> {
        let has_sandbox =
            pod.condition("PodReadyToStartContainers").map_or(pod.runs(), |it| it.status == Truth::True);
        let event = *self.events.get(pod.metadata.uid.as_str())?;
        let is_recent = event.last_timestamp.is_some_and(|it| self.api_time() - it.0 < MAX_EVENT_AGE);
        (is_recent && !has_sandbox).then_some(event)
    }

    pub(super) fn stuck_pods(&mut self) {
        let volumes =
            self.api.volumes.iter().map(PersistentVolume).filter(|it| it.0["status"]["phase"] == "Bound");
        let volumes = BTreeMap::from_iter(volumes.filter_map(|it| Some((it.claim()?, it))));
        let (declared, mut lost) = (addons::declared(self.cluster, self.api), BTreeSet::new());
        let mut without_sandbox = BTreeMap::<&str, (Vec<String>, &Event)>::new();
        for pod in self.api.pods.iter().filter(|it| !it.is_terminating() && !it.is_over()) {
            for claim in claims(pod) {
                let volume = volumes.get(&format!("{}/{claim}", pod.namespace()));
                let finding = volume.and_then(|it| self.lost_volume(pod, claim, *it));
                self.findings.extend(finding.filter(|it| lost.insert(it.key())));
            }
            let Some((node, event)) = pod.node().zip(self.start_failure(pod)) else { continue };
            let message = event.message.to_lowercase();
            if event.reason == Event::FAILED_SANDBOX
                && self.is_up(node)
                && !self.lacks_pod_network(node)
                && !CAUSED_BY_POD.iter().any(|it| message.contains(it))
                && !declared.iter().any(|it| it.owns(pod))
            {
                without_sandbox.entry(node).or_insert((Vec::new(), event)).0.push(pod.metadata.full_name());
            }
        }
        for (node, (pods, event)) in without_sandbox {
            let what = format!("cannot start {}: {}", short_list(&pods), event.message);
            let remedy = format!(
                "run `kindling reboot {node}`, which sets up the container runtime and the pod network again; `kindling node logs {node} --unit kubelet` has the details"
            );
            self.find_on(Reason::PodSandboxFailing, node, what, remedy);
        }
    }

    /// The remedy gives the data up, so this reports nothing while another finding explains why the data is out of reach.
    fn lost_volume(&self, pod: &Pod, claim: &str, volume: PersistentVolume<'_>) -> Option<Finding> {
        let (node, why, recovery) = match pod.node() {
            Some(node) => {
                let (path, event) = (volume.path()?, self.start_failure(pod)?);
                let is_missing = event.message.contains(volume.name())
                    && MISSING_PATH.iter().any(|it| event.message.contains(it));
                let disks = self
                    .observed
                    .report(node)
                    .and_then(|it| it.facts.as_ref())
                    .into_iter()
                    .flat_map(|it| &it.file_systems);
                let mut unavailable = disks.filter(|it| !it.mounted || it.space.is_none());
                if !is_missing
                    || !self.is_up(node)
                    || unavailable.any(|it| std::path::Path::new(path).starts_with(&it.mount))
                {
                    return None;
                }
                (
                    node,
                    format!("the directory {path} does not exist on {node}"),
                    "if a disk has the data, attach it and reboot the node",
                )
            }
            None => {
                let node =
                    volume.named_node().filter(|it| pod.has_no_place() && !self.listed.contains_key(it))?;
                let (_, selector) =
                    objects::PersistentVolume::deserialize(volume.0).ok()?.into_constraint()?;
                if self.api.nodes.iter().any(|it| selector.matches(it)) {
                    return None;
                }
                (
                    node,
                    format!("its node {node} has left the cluster"),
                    "if the node's disk still exists, add a node of that name with that disk",
                )
            }
        };
        let (namespace, name) = (pod.namespace(), pod.name());
        let recreate = match pod.workload().0 {
            "StatefulSet" => "",
            "Pod" => ", create the claim and the pod again",
            _ => ", create the claim again",
        };
        let remedy = format!(
            "{recovery}. Otherwise, to start with an empty volume, run `kubectl -n {namespace} delete pvc/{claim} pod/{name}`{recreate}, and restore the application's own backup: etcd snapshots do not include volumes"
        );
        let what = format!("the pod {name} cannot start, because {why}");
        Some(
            Finding::new(Reason::VolumeLost, &format!("volume of {namespace}/{claim}"), what, remedy)
                .on(node),
        )
    }
}
