//! Reads the objects from which the rule decides.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use crate::api::objects::{
    Controller, Node, NodeSelector, PersistentVolume, Pod, PodDisruptionBudget, ResourceQuota,
};
use crate::api::paths;
use crate::api::read::Reader;
use crate::kube::KubeError;

pub(super) const DAEMON_SET: &str = "DaemonSet";
pub(super) const DEPLOYMENT: &str = "Deployment";
pub(super) const STATEFUL_SET: &str = "StatefulSet";

impl paths::Resource for ResourceQuota {
    const GROUP_PATH: &'static str = <Pod as paths::Resource>::GROUP_PATH;
    const PLURAL: &'static str = "resourcequotas";
}

/// The controller of some pods, or a pod without a controller.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Workload {
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl Workload {
    pub fn of(pod: &Pod) -> Self {
        let (kind, name) = pod.workload();
        Self { kind: kind.into(), namespace: pod.namespace().into(), name: name.into() }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// The live state of one workload.
#[derive(Debug, Default)]
pub struct Replicas {
    /// The pods that have not finished.
    pub pods: Vec<Pod>,
    /// `None` unless the workload is a DaemonSet, a Deployment or a StatefulSet.
    pub controller: Option<Controller>,
    /// Zero without a `controller`.
    pub desired: usize,
}

impl Replicas {
    pub fn available(&self) -> usize {
        let ready = self.pods.iter().filter(|pod| pod.is_available()).count();
        // Only the controller knows for how long a pod has been ready, but its status lags behind an eviction.
        let controller = self.controller.as_ref().filter(|it| it.spec.min_ready_seconds > 0);
        controller.map_or(ready, |it| ready.min(it.status.available_replicas))
    }
}

/// The workloads of a cluster, and the nodes that can run them.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub nodes: Vec<Node>,
    pub workloads: BTreeMap<Workload, Replicas>,
    pub(super) budgets: Vec<PodDisruptionBudget>,
    pub(super) quotas: Vec<ResourceQuota>,
    /// The nodes that can use a claim, by its `NAMESPACE/NAME`. A claim that all nodes can use has no entry.
    pub(super) claims: BTreeMap<String, NodeSelector>,
}

impl Snapshot {
    pub fn read(api: &impl Reader) -> Result<Self, KubeError> {
        Self::with_pods(api, api.list(None)?)
    }

    /// Like [`Self::read`], for a caller that has already listed all pods.
    pub fn with_pods(api: &impl Reader, pods: Vec<Pod>) -> Result<Self, KubeError> {
        let mut snapshot = Self::of_pods(api, pods)?;
        snapshot.quotas = api.list(None)?;
        snapshot.read_owners(api, None, &[DAEMON_SET, DEPLOYMENT, STATEFUL_SET]).map(|()| snapshot)
    }

    /// Reads what the drain of pods in `namespaces` needs. A drain polls, and a large cluster has too many pods for that.
    pub fn for_drain(api: &impl Reader, namespaces: &BTreeSet<&str>) -> Result<Self, KubeError> {
        let mut pods = Vec::new();
        for namespace in namespaces {
            pods.extend(api.list::<Pod>(Some(namespace))?);
        }
        let mut snapshot = Self::of_pods(api, pods)?;
        for namespace in namespaces {
            snapshot.read_owners(api, Some(namespace), &[DEPLOYMENT, STATEFUL_SET])?;
        }
        Ok(snapshot)
    }

    /// Reads only what decides on which nodes `pods` can run.
    pub fn of_pods(api: &impl Reader, pods: Vec<Pod>) -> Result<Self, KubeError> {
        let mut snapshot = Self { nodes: api.nodes()?, ..Self::default() };
        if pods.iter().any(|pod| pod.claims() > 0) {
            api.for_each(paths::PERSISTENT_VOLUMES, |volume: PersistentVolume| {
                snapshot.claims.extend(volume.into_constraint());
            })?;
        }
        for pod in pods.into_iter().filter(|pod| !pod.is_over()) {
            snapshot.workloads.entry(Workload::of(&pod)).or_default().pods.push(pod);
        }
        Ok(snapshot)
    }

    fn read_owners(
        &mut self,
        api: &impl Reader,
        namespace: Option<&str>,
        kinds: &[&str],
    ) -> Result<(), KubeError> {
        self.budgets.extend(api.list(namespace)?);
        for kind in kinds {
            let path = namespace.map_or_else(|| paths::workloads(kind), |it| paths::workload(kind, it, ""));
            api.for_each(path.trim_end_matches('/'), |controller: Controller| {
                let namespace = controller.metadata.namespace.clone().unwrap_or_default();
                let workload =
                    Workload { kind: (*kind).into(), namespace, name: controller.metadata.name.clone() };
                let replicas = self.workloads.entry(workload).or_default();
                (replicas.desired, replicas.controller) = (controller.desired(), Some(controller));
            })?;
        }
        Ok(())
    }

    /// Ignores the DaemonSet pods of these nodes, which are off. Such a pod serves only its own node.
    pub fn leave_out(&mut self, nodes: &[String]) {
        for (_, replicas) in self.workloads.iter_mut().filter(|(it, _)| it.kind == DAEMON_SET) {
            let before = replicas.pods.len();
            replicas.pods.retain(|pod| nodes.iter().all(|it| Some(it.as_str()) != pod.node()));
            let left = replicas.pods.len();
            // The controller does not count a node that has a taint for being unreachable.
            replicas.desired = replicas.desired.saturating_sub(before - left).max(left.min(replicas.desired));
        }
    }

    pub(super) fn pods(&self) -> impl Iterator<Item = &Pod> {
        self.workloads.values().flat_map(|it| &it.pods)
    }

    pub(super) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    pub(super) fn has_budget(&self, pod: &Pod) -> bool {
        self.budgets.iter().any(|it| it.selects(pod))
    }

    pub(super) fn budgets_of(&self, pod: &Pod) -> Vec<&PodDisruptionBudget> {
        self.budgets.iter().filter(|it| it.selects(pod)).collect()
    }
}
