//! Finds the pods that have loaded a previous CA or token, and determines how each workload can be restarted.
//!
//! A pod is current if it was created after the change of what it loads. Both times come from the API servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::kubernetes::json::{entries, text};
use crate::project::secrets::Secrets;
use crate::project::secrets::rotation::Phase;
use host::api::objects::{Metadata, Pod, PodDisruptionBudget, Time};
use host::api::paths::{self, ROOT_CAS, SERVICE_ACCOUNT_TOKENS};
use host::api::read::Reader;
use host::api::tokens;
use host::kube::KubeError;
use model::identity::fingerprints;
use model::pki::chain::has_same_blocks;

/// How long a kubelet may take to update the volume of an existing pod.
const VOLUME_UPDATE_TIME: time::Duration = time::Duration::minutes(2);
const KINDS: [&str; 3] = ["DaemonSet", "Deployment", "StatefulSet"];

/// What a pod loads only at its start.
pub enum Stale {
    /// The bundle that each namespace's `kube-root-ca.crt` must have.
    ClusterCa(String),
    /// A token that the pod has copied to /etc/cni, as Calico and Multus do. The time is that from which all API servers
    /// sign with the new key, once it is known.
    CniToken(Option<Time>),
    /// A token Secret, which must be signed with the key that has one of these fingerprints.
    TokenSecrets(BTreeSet<String>),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Workload {
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Method {
    /// The pods are evicted, as in a drain, so the API server enforces their disruption budgets.
    Evict,
    /// A Deployment without a budget starts its new pods first. A rolling update would ignore a budget.
    RollingUpdate,
    /// Only the owner can replace the pods, or has reserved that with the strategy `OnDelete`.
    #[default]
    Manual,
}

/// The pods of one workload.
#[derive(Default)]
pub struct Pods {
    pub stale: Vec<Pod>,
    pub all: usize,
    pub available: usize,
    /// When what the pods load has changed. `None` while a new pod would still get the previous value.
    pub changed: Option<Time>,
    pub method: Method,
    /// The number of pods that the controller wants.
    pub desired: usize,
    /// Why an eviction would be refused at present.
    pub blocker: Option<String>,
}

/// A ConfigMap or a Secret. It has no `Debug`, because it may hold a token.
#[derive(Deserialize)]
struct Stamped {
    metadata: Value,
    #[serde(default)]
    data: BTreeMap<String, String>,
}

impl Stamped {
    fn last_change(&self) -> Option<Time> {
        entries(&self.metadata["managedFields"]).iter().filter_map(|it| text(&it["time"]).parse().ok()).max()
    }
}

/// The times of change, by namespace for a CA, and by `NAMESPACE/NAME` for a Secret.
type Changes = BTreeMap<String, Option<Time>>;

impl Stale {
    pub fn token_secrets(secrets: &Secrets) -> Self {
        let next = secrets
            .rotation
            .as_ref()
            .filter(|it| it.phase < Phase::Sign)
            .and_then(|it| it.service_account.as_ref());
        Self::TokenSecrets(fingerprints(&next.unwrap_or(&secrets.service_account).public))
    }

    pub fn risk(&self) -> &'static str {
        match self {
            Self::ClusterCa(_) => "may trust only the previous CA certificate",
            Self::CniToken(_) | Self::TokenSecrets(_) => "may still use a token of the previous key",
        }
    }

    fn changes(&self, kube: &impl Reader) -> Result<Changes, KubeError> {
        let mut changes = Changes::new();
        match self {
            Self::ClusterCa(bundle) => kube.for_each(ROOT_CAS, |it: Stamped| {
                let is_new = it.data.get("ca.crt").is_some_and(|text| has_same_blocks(text, bundle));
                changes.insert(text(&it.metadata["namespace"]).into(), it.last_change().filter(|_| is_new));
            })?,
            Self::CniToken(_) => {}
            Self::TokenSecrets(keys) => kube.for_each(SERVICE_ACCOUNT_TOKENS, |it: Stamped| {
                let is_new = it
                    .data
                    .get("token")
                    .and_then(|it| tokens::signer(it))
                    .is_some_and(|it| keys.contains(&it));
                let name = format!("{}/{}", text(&it.metadata["namespace"]), text(&it.metadata["name"]));
                changes.insert(name, it.last_change().filter(|_| is_new));
            })?,
        }
        Ok(changes)
    }

    /// Returns [`Pods::changed`], or `None` if the pod does not load this.
    fn change_for(&self, pod: &Pod, spec: &Value, changes: &Changes) -> Option<Option<Time>> {
        let volumes = entries(&spec["volumes"]);
        match self {
            Self::ClusterCa(_) => {
                pod.mounts_cluster_ca().then(|| changes.get(pod.namespace()).copied().flatten())
            }
            Self::CniToken(since) => {
                let has_directory =
                    volumes.iter().any(|it| Path::new(text(&it["hostPath"]["path"])).starts_with("/etc/cni"));
                (has_directory && !pod.is_mirror() && pod.mounts_cluster_ca()).then_some(*since)
            }
            Self::TokenSecrets(_) => secret_names(spec)
                .filter_map(|name| changes.get(&format!("{}/{name}", pod.namespace())).copied())
                .reduce(|one, other| one.zip(other).map(|(one, other)| one.max(other))),
        }
    }
}

/// Lists the Secrets that a pod mounts or has in its environment.
fn secret_names(spec: &Value) -> impl Iterator<Item = &str> {
    let mounted = entries(&spec["volumes"]).iter().flat_map(|volume| {
        let projected = entries(&volume["projected"]["sources"]).iter().map(|it| &it["secret"]["name"]);
        projected.chain([&volume["secret"]["secretName"]])
    });
    let containers = entries(&spec["containers"]).iter().chain(entries(&spec["initContainers"]));
    let variables = containers.flat_map(|container| {
        let single = entries(&container["env"]).iter().map(|it| &it["valueFrom"]["secretKeyRef"]["name"]);
        single.chain(entries(&container["envFrom"]).iter().map(|it| &it["secretRef"]["name"]))
    });
    mounted.chain(variables).filter_map(Value::as_str)
}

fn is_current(pod: &Pod, changed: Time) -> bool {
    pod.metadata.creation_timestamp.is_some_and(|created| created > changed)
        || pod.runs_since((changed.0 + VOLUME_UPDATE_TIME).unix_timestamp())
}

/// Returns the workloads whose pods load `stale`, except for the pods on the nodes in `skip`.
pub fn find(
    kube: &impl Reader,
    stale: &Stale,
    skip: &[String],
) -> Result<BTreeMap<Workload, Pods>, KubeError> {
    let (changes, mut found) = (stale.changes(kube)?, BTreeMap::<_, Pods>::new());
    let (path, mut invalid) = (paths::collection::<Pod>(None), None);
    kube.for_each(&path, |value: Value| {
        let Ok(pod) = Pod::deserialize(&value).map_err(|error| invalid = Some(error.to_string())) else {
            return;
        };
        let is_placed = pod.node().is_some_and(|node| skip.iter().all(|it| it != node));
        let Some(changed) =
            stale.change_for(&pod, &value["spec"], &changes).filter(|_| is_placed && !pod.is_over())
        else {
            return;
        };
        let (kind, name) = pod.workload();
        let workload = Workload { kind: kind.into(), namespace: pod.namespace().into(), name: name.into() };
        let pods = found.entry(workload).or_default();
        (pods.all, pods.changed) = (pods.all + 1, changed);
        pods.available += usize::from(pod.is_available());
        pods.stale.extend((!changed.is_some_and(|time| is_current(&pod, time))).then_some(pod));
    })?;
    invalid.map_or(Ok(()), |reason| Err(KubeError::Answer { path, reason }))?;
    let budgets = kube.list::<PodDisruptionBudget>(None)?;
    for kind in KINDS {
        kube.for_each(&paths::workloads(kind), |Controller { metadata, spec, status }| {
            let namespace = metadata.namespace.unwrap_or_default();
            let pods =
                found.entry(Workload { kind: kind.into(), namespace, name: metadata.name }).or_default();
            let desired = spec["replicas"].as_u64().or(status["desiredNumberScheduled"].as_u64());
            pods.desired = desired.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
            let has_budget = pods.stale.iter().any(|pod| budgets.iter().any(|it| it.selects(pod)));
            pods.method = if spec["updateStrategy"]["type"] == "OnDelete" {
                Method::Manual
            } else if spec["strategy"]["type"] == "RollingUpdate" && spec["paused"] != true && !has_budget {
                Method::RollingUpdate
            } else {
                Method::Evict
            };
            let mut available = pods.stale.iter().filter(|pod| pod.is_available());
            pods.blocker =
                available.find_map(|pod| blocker(pod, &budgets)).filter(|_| pods.method == Method::Evict);
        })?;
    }
    Ok(found)
}

#[derive(Deserialize)]
struct Controller {
    metadata: Metadata,
    spec: Value,
    #[serde(default)]
    status: Value,
}

/// The API server also refuses to evict a pod that has several budgets (pkg/registry/core/pod/storage/eviction.go).
fn blocker(pod: &Pod, budgets: &[PodDisruptionBudget]) -> Option<String> {
    match Vec::from_iter(budgets.iter().filter(|it| it.selects(pod)))[..] {
        [] => None,
        [only] => (only.status.disruptions_allowed <= 0)
            .then(|| format!("PodDisruptionBudget {} allows no disruption", only.metadata.full_name())),
        [first, second, ..] => Some(format!(
            "its pods have more than one PodDisruptionBudget: {} and {}",
            first.metadata.name, second.metadata.name
        )),
    }
}
