//! Finds what depends on the previous keys inside the cluster, and restarts the pods that have loaded the cluster CA.
//!
//! Most clients read `ca.crt` only at their start. A pod is current if it was created after the last change of its
//! namespace's `kube-root-ca.crt`. Both times come from the API servers, so no other state is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Rotator, changes_cluster_ca, phase};
use crate::client::kubernetes::refused;
use crate::console;
use crate::project::secrets::Secrets;
use crate::project::secrets::rotation::Phase;
use host::api::objects::{Metadata, Pod, Time};
use host::api::paths;
use host::api::paths::ROOT_CAS;
use host::api::read::Reader;
use host::api::tokens;
use host::api::upgrade::list_interval;
use host::api::write::{Writer, send};
use host::kube::{Kube, KubeError, Method};
use model::digest::sha256;
use model::error::{CliError, Exit};
use model::identity::fingerprints;
use model::pki::chain::has_same_blocks;
use model::text::output::short_list;

/// The annotation of a pod template whose change restarts the pods.
const ANNOTATION: &str = "kindling/cluster-ca";
const MAX_PARALLEL_WORKLOADS: usize = 8;
/// How long a kubelet may take to update the volume of an existing pod.
const VOLUME_UPDATE_TIME: time::Duration = time::Duration::minutes(2);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Workload {
    kind: String,
    namespace: String,
    name: String,
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

impl Workload {
    fn of(pod: &Pod) -> Self {
        let (kind, name) = pod.workload();
        Self { kind: kind.into(), namespace: pod.namespace().into(), name: name.into() }
    }

    fn can_restart(&self) -> bool {
        ["Deployment", "StatefulSet", "DaemonSet"].contains(&self.kind.as_str())
    }
}

/// What the rest of a rotation restarts, waits for, replaces and deletes.
#[derive(Debug, Default, Serialize)]
pub struct Dependents {
    pub restarted: Vec<Workload>,
    /// The pods that only their owner can replace.
    pub manual: Vec<Workload>,
    pub token_secrets: Vec<String>,
    pub bootstrap_tokens: Vec<String>,
}

#[derive(Deserialize)]
struct RootCa {
    metadata: RootCaMetadata,
    #[serde(default)]
    data: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RootCaMetadata {
    namespace: String,
    #[serde(default)]
    managed_fields: Vec<ManagedFields>,
}

#[derive(Deserialize)]
struct ManagedFields {
    time: Option<Time>,
}

/// The pods of one workload that mount the cluster CA.
#[derive(Default)]
struct Pods {
    stale: Vec<Pod>,
    /// Whether the namespace still has the previous bundle, which a new pod would get too.
    lacks_bundle: bool,
    all: usize,
    /// The pods that have been replaced or are being replaced, and do not work yet.
    unavailable: usize,
}

fn is_current(pod: &Pod, published: Time) -> bool {
    pod.metadata.creation_timestamp.is_some_and(|created| created.0 > published.0)
        || pod.runs_since((published.0 + VOLUME_UPDATE_TIME).unix_timestamp())
}

impl Rotator<'_> {
    fn workloads(&self, kube: &Kube, bundle: &str) -> Result<BTreeMap<Workload, Pods>, KubeError> {
        let published = BTreeMap::from_iter(kube.items::<RootCa>(ROOT_CAS)?.into_iter().filter_map(|it| {
            let time = it.metadata.managed_fields.iter().filter_map(|it| it.time).max_by_key(|it| it.0)?;
            has_same_blocks(it.data.get("ca.crt")?, bundle).then_some((it.metadata.namespace, time))
        }));
        let mut found = BTreeMap::<_, Pods>::new();
        for pod in kube.list::<Pod>(None)? {
            let is_placed = pod.node().is_some_and(|node| self.skip.iter().all(|it| it != node));
            if pod.is_over() || !is_placed || !pod.mounts_cluster_ca() {
                continue;
            }
            let (pods, time) = (found.entry(Workload::of(&pod)).or_default(), published.get(pod.namespace()));
            let is_stale = !time.is_some_and(|time| is_current(&pod, *time));
            (pods.all, pods.lacks_bundle) = (pods.all + 1, time.is_none());
            pods.unavailable +=
                usize::from(!pod.is_available() && (!is_stale || pod.metadata.deletion_timestamp.is_some()));
            pods.stale.extend(is_stale.then_some(pod));
        }
        Ok(found)
    }

    pub fn dependents(&self, secrets: &Secrets) -> Result<Dependents, CliError> {
        let (kube, mut found) = (self.session(secrets)?.kube, Dependents::default());
        let Some(rotation) = &secrets.rotation else { return Ok(found) };
        if changes_cluster_ca(secrets) && phase(secrets) <= Some(Phase::Restart) {
            let workloads = self.workloads(&kube, &secrets.server_trust()).map_err(refused)?;
            let stale = workloads
                .into_iter()
                .filter(|(_, pods)| !pods.stale.is_empty())
                .map(|(workload, _)| workload);
            (found.restarted, found.manual) = stale.partition(Workload::can_restart);
        }
        let names = |list: Vec<Metadata>| list.iter().map(Metadata::full_name).collect();
        if let Some(other) = &rotation.service_account {
            let kept = if rotation.phase < Phase::Sign { other } else { &secrets.service_account };
            found.token_secrets =
                names(tokens::signed_by_other_keys(&kube, &fingerprints(&kept.public)).map_err(refused)?);
        }
        if changes_cluster_ca(secrets) && !secrets.is_renewal() {
            found.bootstrap_tokens = names(tokens::bootstrap_tokens(&kube).map_err(refused)?);
        }
        Ok(found)
    }

    /// Restarts the workloads, and waits for their pods. Gives up if no pod is replaced within the health timeout.
    pub(super) fn restart_workloads(&self, secrets: &Secrets) -> Result<(), CliError> {
        let (kube, bundle) = (self.session(secrets)?.kube, secrets.server_trust());
        let timeout = Duration::from_secs(self.pace.health_timeout * 60);
        let (mut started, mut last, mut changed) = (BTreeSet::new(), Vec::new(), Instant::now());
        loop {
            let mut pending = self.workloads(&kube, &bundle).map_err(refused)?;
            pending.retain(|workload, pods| {
                !pods.stale.is_empty() || (pods.unavailable > 0 && started.contains(workload))
            });
            let stale =
                Vec::from_iter(pending.values().flat_map(|it| &it.stale).map(|it| it.metadata.uid.clone()));
            if stale != last {
                (last, changed) = (stale, Instant::now());
            }
            // A new pod must be younger than the bundle, by a clock with a resolution of one second.
            std::thread::sleep(list_interval(self.cluster.nodes.len()));
            let is_working =
                |(workload, pods): (&Workload, &Pods)| workload.can_restart() || pods.lacks_bundle;
            if changed.elapsed() > timeout || !pending.iter().any(is_working) {
                return self.check_none_left(&pending);
            }
            let mut due =
                Vec::from_iter(pending.iter().filter(|(it, pods)| it.can_restart() && !pods.lacks_bundle));
            due.sort_by_key(|(workload, _)| !started.contains(*workload));
            for (workload, pods) in due.into_iter().take(MAX_PARALLEL_WORKLOADS) {
                if started.insert(workload.clone()) {
                    self.console.print(format!("restarting {workload}"));
                }
                // A disruption budget or a webhook may refuse. The workload is then named after the timeout.
                if let Err(error) = restart(&kube, workload, pods, &bundle) {
                    log::debug!("cannot restart {workload}: {error}");
                }
            }
        }
    }

    fn check_none_left(&self, pending: &BTreeMap<Workload, Pods>) -> Result<(), CliError> {
        let stale = Vec::from_iter(
            pending.iter().filter(|(_, pods)| !pods.stale.is_empty()).map(|(it, _)| it.to_string()),
        );
        if stale.is_empty() {
            return Ok(());
        }
        stale.iter().for_each(|it| {
            console::warn(format!("{it} has pods that may trust only the previous CA certificate"))
        });
        if self.force {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Failed,
            format!("the rotation is waiting for these workloads: {}", short_list(&stale)),
            "recreate their pods or let them finish, then repeat the command. If they do not use the Kubernetes API, add --force",
        ))
    }
}

/// Safe to repeat.
fn restart(kube: &Kube, workload: &Workload, pods: &Pods, bundle: &str) -> Result<(), KubeError> {
    if workload.kind != "DaemonSet" {
        let annotations = json!({ ANNOTATION: sha256(bundle) });
        let patch = json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } });
        return send(
            kube,
            Method::Patch,
            &paths::workload(&workload.kind, &workload.namespace, &workload.name),
            Some(&patch),
        );
    }
    // The rolling update of a DaemonSet would wait forever for a node that is off.
    let free = pods.all.div_ceil(10).saturating_sub(pods.unavailable);
    let mut running = pods.stale.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none()).take(free);
    running.try_for_each(|pod| kube.evict(pod.namespace(), pod.name(), &pod.metadata.uid))
}
