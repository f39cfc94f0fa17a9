//! A Pod of the API.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{
    Condition, Metadata, Node, NodeSelector, Quantities, Resources, Selector, Taint, Time, Truth, condition,
    is_true, or_default,
};

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Pod {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: Spec,
    #[serde(default)]
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Spec {
    /// The node on which the scheduler placed the pod.
    pub node_name: Option<String>,
    pub affinity: Affinity,
    #[serde(deserialize_with = "or_default")]
    pub node_selector: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default")]
    pub tolerations: Vec<Toleration>,
    pub containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    pub init_containers: Vec<Container>,
    /// The resources of the pod as a whole, which replace the sum of its containers.
    pub resources: Resources,
    pub overhead: Quantities,
    pub host_network: bool,
    pub restart_policy: String,
    /// The value of its PriorityClass.
    pub priority: i32,
    #[serde(deserialize_with = "or_default")]
    pub volumes: Vec<Volume>,
}

impl Spec {
    /// Returns the ports that the pod uses on its node. Unlike a Pod, a template has no `hostPort` for the host network.
    pub fn node_ports(&self) -> impl Iterator<Item = &Port> {
        let sidecars = self.init_containers.iter().filter(|it| it.restart_policy.is_some());
        let ports = self.containers.iter().chain(sidecars).flat_map(|it| &it.ports);
        ports.filter(|it| self.host_network || it.host_port != 0)
    }

    /// Whether the node's name, labels and taints admit the pod. The taints for the node's conditions do not count.
    pub fn may_run_on(&self, node: &Node) -> bool {
        // A pod with a node name bypasses the scheduler.
        let is_ignored = |taint: &Taint| match taint.effect.as_str() {
            _ if taint.key.starts_with("node.kubernetes.io/") => true,
            "NoSchedule" => self.node_name.is_some(),
            effect => effect != "NoExecute",
        };
        self.node_name.as_ref().is_none_or(|it| it == node.name())
            && self.node_selector.iter().all(|(key, value)| node.metadata.is_labelled(key, value))
            && self.affinity.node_affinity.iter().flat_map(|it| &it.required).all(|it| it.matches(node))
            && node
                .spec
                .taints
                .iter()
                .all(|taint| is_ignored(taint) || self.tolerations.iter().any(|it| it.covers(taint)))
    }
}

/// The kinds of volume that affect a drain or a key rotation. At most one field is set.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Volume {
    pub persistent_volume_claim: Option<Claim>,
    pub host_path: Option<IgnoredAny>,
    pub ephemeral: Option<IgnoredAny>,
    pub empty_dir: Option<IgnoredAny>,
    pub config_map: Option<Source>,
    pub projected: Option<Source>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Claim {
    pub claim_name: String,
}

/// A ConfigMap, or the list of what a projected volume combines.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Source {
    name: String,
    #[serde(deserialize_with = "or_default")]
    sources: Vec<Volume>,
}

/// The ConfigMap in each namespace from which pods take the cluster CA.
pub const ROOT_CA: &str = "kube-root-ca.crt";

impl Volume {
    fn has_config_map(&self, name: &str) -> bool {
        self.config_map.as_ref().is_some_and(|it| it.name == name)
            || self.projected.iter().flat_map(|it| &it.sources).any(|it| it.has_config_map(name))
    }
}

/// The kinds of affinity that the pod has.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Affinity {
    pub node_affinity: Option<Rules<NodeSelector>>,
    pub pod_anti_affinity: Option<Rules<Vec<PodTerm>>>,
}

/// The rules of an affinity, without its preferences.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Rules<T> {
    #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")]
    pub required: Option<T>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodTerm {
    pub label_selector: Option<Selector>,
    /// An empty list selects the pod's own namespace.
    #[serde(deserialize_with = "or_default")]
    pub namespaces: Vec<String>,
    pub topology_key: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Toleration {
    pub key: String,
    pub operator: String,
    pub value: String,
    pub effect: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Container {
    pub image: String,
    #[serde(deserialize_with = "or_default")]
    pub command: Vec<String>,
    pub resources: Resources,
    #[serde(deserialize_with = "or_default")]
    pub ports: Vec<Port>,
    pub readiness_probe: Option<IgnoredAny>,
    /// Set for an init container that keeps running as a sidecar.
    pub restart_policy: Option<IgnoredAny>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Port {
    /// Zero unless the port is bound on the node.
    pub host_port: u16,
    #[serde(rename = "hostIP")]
    pub host_ip: String,
    pub container_port: u16,
    pub protocol: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub phase: Phase,
    /// Why the kubelet rejected or terminated the pod, such as `OutOfpods`.
    pub reason: Option<String>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub conditions: Vec<Condition>,
    #[serde(deserialize_with = "or_default")]
    pub init_container_statuses: Vec<ContainerStatus>,
    #[serde(deserialize_with = "or_default")]
    pub container_statuses: Vec<ContainerStatus>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum Phase {
    Pending,
    Running,
    Succeeded,
    Failed,
    #[default]
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerStatus {
    pub name: String,
    pub restart_count: u32,
    pub ready: bool,
    pub state: ContainerState,
    pub last_state: ContainerState,
    #[serde(rename = "containerID")]
    pub container_id: Option<String>,
}

/// The state of a container: one of the three, or none before the kubelet has reported it.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ContainerState {
    pub waiting: Option<Waiting>,
    pub running: Option<Running>,
    pub terminated: Option<Terminated>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Waiting {
    #[serde(default)]
    pub reason: Option<String>,
    #[serde(default)]
    pub message: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Running {
    #[serde(default, rename = "startedAt")]
    pub since: Option<Time>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Terminated {
    pub exit_code: i64,
    #[serde(default)]
    pub message: Option<String>,
    #[serde(default)]
    pub started_at: Option<Time>,
    #[serde(default)]
    pub finished_at: Option<Time>,
}

impl Toleration {
    /// Whether the toleration covers the taint
    /// (<https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/>).
    pub fn covers(&self, taint: &Taint) -> bool {
        let exists = self.operator == "Exists";
        (self.effect.is_empty() || self.effect == taint.effect)
            && ((self.key.is_empty() && exists) || self.key == taint.key)
            && (exists || self.value == taint.value.as_deref().unwrap_or_default())
    }
}

impl Pod {
    /// Whether every container has been running since before `time`, in seconds since the epoch.
    pub fn predates(&self, time: u64) -> bool {
        let mut starts = self.status.container_statuses.iter().map(|it| it.state.running.as_ref()?.since);
        starts.all(|start| start.is_some_and(|it| it.0.unix_timestamp().unsigned_abs() < time))
    }

    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub fn namespace(&self) -> &str {
        self.metadata.namespace.as_deref().unwrap_or("default")
    }

    pub fn node(&self) -> Option<&str> {
        self.spec.node_name.as_deref()
    }

    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        condition(&self.status.conditions, kind)
    }

    pub fn is_ready(&self) -> bool {
        is_true(&self.status.conditions, "Ready")
    }

    /// Whether the pod's containers have ended for good.
    pub fn is_over(&self) -> bool {
        matches!(self.status.phase, Phase::Succeeded | Phase::Failed)
    }

    /// Whether the pod belongs to its Node, as a static pod or one of a DaemonSet does: it would come back at once.
    pub fn stays(&self) -> bool {
        self.is_mirror() || self.metadata.owner_references.iter().any(|owner| owner.kind == "DaemonSet")
    }

    /// Whether the pod is the API's mirror of a static pod.
    pub fn is_mirror(&self) -> bool {
        self.metadata.annotations.contains_key("kubernetes.io/config.mirror")
    }

    /// The name of the DaemonSet that manages the pod. A custom resource of the same kind does not count.
    pub fn daemon_set(&self) -> Option<&str> {
        let owner = self.metadata.owner_references.iter().find(|owner| owner.controller)?;
        (owner.kind == "DaemonSet" && owner.api_version == "apps/v1").then_some(&owner.name)
    }

    /// The `NAMESPACE/NAME` of the DaemonSet that manages the pod.
    pub fn daemon_set_full_name(&self) -> Option<String> {
        Some(format!("{}/{}", self.namespace(), self.daemon_set()?))
    }

    /// Names the pod's DaemonSet or Deployment in [`model::upgrade::Plan::unhealthy`].
    pub fn unhealthy_key(&self) -> Option<String> {
        match self.workload() {
            ("Deployment", name) => Some(format!("Deployment {}/{name}", self.namespace())),
            _ => self.daemon_set_full_name(),
        }
    }

    /// Returns the kind and the name of the workload that manages the pod, or `Pod` and the pod's name.
    pub fn workload(&self) -> (&str, &str) {
        let Some(owner) = self.metadata.owner_references.iter().find(|owner| owner.controller) else {
            return ("Pod", self.name());
        };
        let hash = self.metadata.labels.get("pod-template-hash").filter(|_| owner.kind == "ReplicaSet");
        match hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-')) {
            Some(deployment) => ("Deployment", deployment),
            None => (&owner.kind, &owner.name),
        }
    }

    /// Whether the pod is ready and is not being deleted.
    pub fn is_available(&self) -> bool {
        self.is_ready() && !self.is_terminating()
    }

    pub fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Whether anything recreates the pod. An owner that is not its controller only deletes it.
    pub fn has_controller(&self) -> bool {
        self.metadata.owner_references.iter().any(|owner| owner.controller)
    }

    /// Whether the pod may be scheduled on a node with this taint.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        taint.effect == "PreferNoSchedule" || self.spec.tolerations.iter().any(|it| it.covers(taint))
    }

    pub fn host_ports(&self) -> impl Iterator<Item = &Port> {
        self.spec.containers.iter().flat_map(|it| &it.ports).filter(|it| it.host_port != 0)
    }

    /// Returns the pod's requests or limits, as the scheduler and a quota count them
    /// (<https://kubernetes.io/docs/concepts/workloads/pods/sidecar-containers/#resource-sharing-within-containers>).
    pub fn total(&self, of: fn(&Resources) -> &Quantities) -> Quantities {
        let (mut total, spec) = (Quantities::one_pod(), &self.spec);
        let sidecars = spec.init_containers.iter().filter(|it| it.restart_policy.is_some());
        spec.containers.iter().chain(sidecars).for_each(|it| total.add(of(&it.resources)));
        spec.init_containers.iter().for_each(|it| total.raise_to(of(&it.resources)));
        total.raise_to(of(&spec.resources));
        total.add(&spec.overhead);
        total
    }

    pub fn mounts_cluster_ca(&self) -> bool {
        self.spec.volumes.iter().any(|it| it.has_config_map(ROOT_CA))
    }

    /// The number of PersistentVolumes that the pod claims.
    pub fn claims(&self) -> usize {
        let volumes = self.spec.volumes.iter();
        volumes
            .filter(|volume| volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some())
            .count()
    }

    /// Whether the scheduler found no Node for the pod.
    pub fn has_no_place(&self) -> bool {
        self.condition("PodScheduled").is_some_and(|condition| condition.status == Truth::False)
    }

    /// Whether one of the pod's containers was started and has not ended.
    pub fn runs(&self) -> bool {
        self.status.container_statuses.iter().any(|status| status.state.running.is_some())
    }

    /// Whether all containers of the pod run, each started at or after this second since the epoch: a report from
    /// before a power cut does not count.
    pub fn runs_since(&self, second: i64) -> bool {
        let is_new = |status: &ContainerStatus| {
            let since = status.state.running.as_ref().and_then(|running| running.since);
            since.is_some_and(|since| since.is_since(second))
        };
        let statuses = &self.status.container_statuses;
        !statuses.is_empty() && statuses.iter().all(is_new)
    }

    /// The reason why the pod does not work; `None` for one that works or has succeeded.
    pub fn fault(&self) -> Option<String> {
        let status = &self.status;
        if status.phase == Phase::Succeeded || (status.phase == Phase::Running && self.is_ready()) {
            return None;
        }
        let containers = status.init_container_statuses.iter().chain(&status.container_statuses);
        let mut reasons: Vec<String> =
            containers.filter(|container| !container.ready).flat_map(ContainerStatus::reasons).collect();
        if reasons.is_empty() {
            let scheduled = self.condition("PodScheduled").filter(|_| self.has_no_place());
            let why = scheduled.and_then(|scheduled| scheduled.message.clone());
            reasons.push(why.unwrap_or_else(|| format!("{:?}, not ready", status.phase)));
        }
        reasons.dedup();
        Some(reasons.join(", "))
    }
}

impl ContainerStatus {
    /// The reasons why the container is not ready, as the kubelet reports them.
    fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        let waiting = self.state.waiting.as_ref();
        reasons.extend(waiting.and_then(|waiting| waiting.reason.clone()));
        let ended = [&self.state, &self.last_state].into_iter().filter_map(|state| state.terminated.as_ref());
        if let Some(last) = ended.into_iter().find(|ended| ended.exit_code != 0) {
            // After a power cut the kubelet's report is old for a while: the time shows it.
            let at = last.finished_at.map(|at| format!(" at {at}")).unwrap_or_default();
            reasons.push(format!("terminated with exit code {}{at}", last.exit_code));
        }
        if let Some(since) = self.state.running.as_ref().and_then(|running| running.since) {
            reasons.push(format!("running since {since}, not ready"));
        }
        let message = waiting.and_then(|waiting| waiting.message.as_ref());
        reasons.extend(message.map(|message| message.chars().take(160).collect()));
        reasons
    }
}
