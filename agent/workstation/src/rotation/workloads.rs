//! Finds the pods that have loaded a previous CA or token.
//!
//! A pod is current if it was created after the change of what it loads. Both times come from the API servers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use crate::client::kubernetes::json::{entries, text};
use crate::project::secrets::Secrets;
use crate::project::secrets::rotation::Phase;
use host::api::disruption::{Restart, Snapshot};
use host::api::objects::{Pod, Time};
use host::api::paths::{self, ROOT_CAS, SERVICE_ACCOUNT_TOKENS};
use host::api::read::Reader;
use host::api::tokens;
use host::kube::KubeError;
use model::identity::fingerprints;
use model::pki::chain::has_same_blocks;

/// How long a kubelet may take to update the volume of an existing pod.
const VOLUME_UPDATE_TIME: time::Duration = time::Duration::minutes(2);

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

/// The cluster's workloads, and what their pods have loaded.
pub struct Found {
    pub snapshot: Snapshot,
    /// The result of [`Stale::change_for`] for each pod that loads the changed value, by its UID.
    changes: BTreeMap<String, Option<Time>>,
    skip: Vec<String>,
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

    /// Returns when what the pod loads has changed, or `None` if the pod does not load this. The time is `None` while a
    /// new pod would still get the previous value.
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

/// Reads the workloads. The nodes in `skip` are off.
pub fn find(kube: &impl Reader, stale: &Stale, skip: &[String]) -> Result<Found, KubeError> {
    let (times, mut changes, mut pods) = (stale.changes(kube)?, BTreeMap::new(), Vec::new());
    let (path, mut invalid) = (paths::collection::<Pod>(None), None);
    kube.for_each(&path, |value: Value| match Pod::deserialize(&value) {
        Ok(pod) => {
            changes.extend(
                stale.change_for(&pod, &value["spec"], &times).map(|it| (pod.metadata.uid.clone(), it)),
            );
            pods.push(pod);
        }
        Err(error) => invalid = Some(error.to_string()),
    })?;
    invalid.map_or(Ok(()), |reason| Err(KubeError::Answer { path, reason }))?;
    let mut snapshot = Snapshot::with_pods(kube, pods)?;
    snapshot.leave_out(skip);
    Ok(Found { snapshot, changes, skip: skip.to_vec() })
}

impl Found {
    /// Returns the workloads whose pods load the changed value, and those whose pods are all missing at present.
    pub fn restarts(&self) -> Vec<Restart<'_>> {
        let changed = |pod: &Pod| self.changes.get(&pod.metadata.uid).copied();
        // A Deployment replaces the pod of a node that is off, and until then holds up its namespace.
        let can_move =
            |pod: &Pod| pod.workload().0 == "Deployment" && !pod.is_ready() && !pod.is_terminating();
        let is_stale = |pod: &&Pod| {
            pod.node().is_some_and(|node| can_move(pod) || self.skip.iter().all(|it| it != node))
                && changed(pod).is_some_and(|it| !it.is_some_and(|time| is_current(pod, time)))
        };
        let mut restarts = Vec::new();
        for (workload, replicas) in &self.snapshot.workloads {
            let times = Vec::from_iter(replicas.pods.iter().filter_map(changed));
            if !times.is_empty() || replicas.pods.is_empty() {
                let change =
                    times.into_iter().collect::<Option<Vec<_>>>().and_then(|it| it.into_iter().max());
                let stale = replicas.pods.iter().filter(is_stale).collect();
                restarts.push(Restart { workload, replicas, stale, change: change.map(|it| it.to_string()) });
            }
        }
        restarts
    }
}
