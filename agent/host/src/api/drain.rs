//! Drains a node, using the Eviction API so that PodDisruptionBudgets are respected.
//!
//! Static pods and DaemonSet pods stay. Pods without a controller and pods with `emptyDir` volumes are evicted.
//! An upgrade uses [`RebootDrain`], and a reset calls [`before_removal`].

use std::collections::BTreeSet;
use std::time::Duration;

use super::admin_client::AdminClient;
use super::dns;
use super::objects::{DaemonSet, Node, Pod};
use super::paths::KUBE_SYSTEM;
use super::read::Reader;
use super::write::Writer;
use crate::error::StepError;
use crate::kube::KubeError;
use crate::retry::{Attempt, RetryPolicy, wait};
use crate::{Host, date};

/// How a drain removes a pod from its node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// Evict the pod, unless it is the last ready cluster DNS pod and a replacement is starting.
    EvictButKeepDns,
    Evict,
    /// Delete the pod, ignoring its PodDisruptionBudget.
    Delete,
}

/// The settings of the drain that precedes an upgrade reboot.
#[derive(Clone, Copy)]
pub struct Options {
    /// If no pod terminates for this long, the drain evicts all remaining pods at once and stops waiting for volumes
    /// to detach. PodDisruptionBudgets still apply.
    pub max_stall: Duration,
    /// Whether to delete the pods regardless of PodDisruptionBudgets, and to ignore pods that are stuck terminating.
    pub force: bool,
}

/// Tracks the drain of a cordoned node that is about to reboot.
///
/// The drain takes three precautions that `kubectl drain` does not take:
///
/// - It evicts low-priority pods first, because they may depend on high-priority pods such as storage drivers.
/// - It keeps the last ready cluster DNS pod until a replacement is ready.
/// - It waits for the volumes of evicted pods to detach.
///
/// If the drain stalls, it drops these precautions. It therefore finishes whenever `kubectl drain` would.
#[derive(Default)]
pub struct RebootDrain {
    /// The UIDs of the pods that remain to be evicted; `None` until the node's pods are first listed.
    ///
    /// Pods that arrive later are not added. A controller may keep placing pods that tolerate the cordon on the node.
    uids: Option<BTreeSet<String>>,
    /// The monotonic time at which a pod was last seen terminating or gone.
    last_progress: Duration,
}

impl RebootDrain {
    /// Evicts the pods that can be evicted now. Call this repeatedly, until it returns an empty list.
    ///
    /// Returns a message for each pod or volume that the drain is still waiting for.
    pub fn advance(
        &mut self,
        host: &dyn Host,
        client: &impl Writer,
        node: &Node,
        options: Options,
    ) -> Result<Vec<String>, KubeError> {
        let pods = client.pods_on(node.name())?;
        let is_selected = |pod: &&Pod| {
            !pod.stays() && self.uids.as_ref().is_none_or(|uids| uids.contains(&pod.metadata.uid))
        };
        let (mut selected, staying): (Vec<&Pod>, Vec<&Pod>) =
            pods.iter().filter(|pod| !pod.is_over()).partition(is_selected);

        // A pod's deletion timestamp is the end of its grace period.
        let now = date(host);
        let is_in_grace_period = |pod: &&Pod| pod.metadata.deletion_timestamp.is_some_and(|end| end.0 >= now);
        let uids = Some(selected.iter().map(|pod| pod.metadata.uid.clone()).collect());
        if uids != self.uids || selected.iter().any(is_in_grace_period) {
            (self.uids, self.last_progress) = (uids, host.now());
        }
        let is_stalled = host.now().saturating_sub(self.last_progress) >= options.max_stall;

        let pending = if options.force {
            selected.retain(|pod| pod.metadata.deletion_timestamp.is_none() || is_in_grace_period(pod));
            remove_all(client, &selected, Removal::Delete)?
        } else if is_stalled {
            remove_all(client, &selected, Removal::Evict)?
        } else {
            evict_lowest_priority(client, &mut selected)?
        };
        Ok(if pending.is_empty() && !is_stalled {
            attached(node, &staying).into_iter().collect()
        } else {
            pending
        })
    }
}

/// Evicts the pods that have the lowest priority in `pods`, and returns a message for each of them that still exists.
fn evict_lowest_priority(client: &impl Writer, pods: &mut [&Pod]) -> Result<Vec<String>, KubeError> {
    pods.sort_by_key(|pod| pod.spec.priority);
    for equals in pods.chunk_by(|one, next| one.spec.priority == next.spec.priority) {
        let pending = remove_all(client, equals, Removal::EvictButKeepDns)?;
        if !pending.is_empty() {
            return Ok(pending);
        }
    }
    Ok(Vec::new())
}

/// Cordons the node, evicts its pods all at once, and waits until they are deleted. Succeeds if there is no such Node.
///
/// This matches `kubectl drain --ignore-daemonsets --delete-emptydir-data --force` (`pkg/drain` in k8s.io/kubectl).
/// `remedy` is the advice for the operator that is attached to any error.
pub fn before_removal(
    client: &AdminClient<'_>,
    node: &str,
    timeout: Duration,
    waiting: &mut dyn FnMut(&str),
    remedy: &str,
) -> Result<(), StepError> {
    let failed = |cause: String| StepError::transient(format!("cannot drain node {node}: {cause}"), remedy);
    // Select the pods only once. A controller may keep placing pods that tolerate the cordon on this node.
    let uids = cordon_and_select(client, node).map_err(|error| failed(error.to_string()))?;
    if uids.is_empty() {
        return Ok(());
    }
    let evict = || {
        let pods = client.pods_on(node)?;
        let remaining: Vec<&Pod> = pods.iter().filter(|pod| uids.contains(&pod.metadata.uid)).collect();
        remove_all(client, &remaining, Removal::Evict)
    };
    let attempt = || match evict() {
        Ok(pending) if pending.is_empty() => Attempt::Ready(()),
        Ok(pending) => Attempt::not_yet(pending.join(", ")),
        Err(error) => Attempt::not_yet(error),
    };
    wait(client.host(), RetryPolicy::seconds(timeout.as_secs()), waiting, attempt, remedy)
        .map_err(|error| failed(error.cause))
}

/// Cordons the node, and returns the UIDs of the pods to evict before its removal.
fn cordon_and_select(client: &impl Writer, name: &str) -> Result<Vec<String>, KubeError> {
    let Some(node) = client.find_node(name)? else { return Ok(Vec::new()) };
    if !node.spec.unschedulable {
        client.cordon(name)?;
    }
    let mut uids = Vec::new();
    for pod in client.pods_on(name)? {
        // A DaemonSet pod is evicted if it has finished, or if its DaemonSet was deleted.
        let stays = match pod.daemon_set() {
            _ if pod.is_mirror() => true,
            Some(owner) if !pod.is_over() => client.exists::<DaemonSet>(Some(pod.namespace()), owner)?,
            _ => false,
        };
        if !stays {
            uids.push(pod.metadata.uid);
        }
    }
    Ok(uids)
}

/// Returns a message that lists the node's attached volumes, or `None` if the drain need not wait for any to detach.
///
/// An evicted pod cannot start on another node while its volume is still attached to this node, which will reboot.
///
/// `staying` lists the pods that are not evicted, such as DaemonSet pods. Each of their volume claims accounts for
/// one attached volume. The drain waits if more volumes than that are attached.
fn attached(node: &Node, staying: &[&Pod]) -> Option<String> {
    let volumes: Vec<&str> = node.status.volumes_attached.iter().map(|volume| volume.name.as_str()).collect();
    (volumes.len() > staying.iter().map(|pod| pod.claims()).sum())
        .then(|| format!("volumes are still attached: {}", volumes.join(" ")))
}

/// Evicts or deletes each pod, and returns a message for each pod that still exists.
fn remove_all(client: &impl Writer, pods: &[&Pod], removal: Removal) -> Result<Vec<String>, KubeError> {
    let mut pending = Vec::new();
    for pod in pods {
        let namespace = pod.namespace();
        let name = pod.metadata.full_name();
        if pod.metadata.deletion_timestamp.is_some() {
            pending.push(format!("pod {name} is terminating"));
            continue;
        }
        if removal == Removal::EvictButKeepDns && namespace == KUBE_SYSTEM && is_last_dns_pod(client, pod)? {
            pending.push(format!("cannot evict {name}: no other cluster DNS pod is ready yet"));
            continue;
        }
        let result = match removal {
            Removal::Delete => client.delete_pod(namespace, pod.name(), &pod.metadata.uid),
            Removal::Evict | Removal::EvictButKeepDns => {
                client.evict(namespace, pod.name(), &pod.metadata.uid)
            }
        };
        match result {
            Ok(()) => pending.push(format!("pod {name} is terminating")),
            // 404: the pod is already deleted. 409: a new pod has the same name.
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(KubeError::Status { message, .. }) => pending.push(format!("cannot evict {name}: {message}")),
            // This node no longer holds the Lease that allows it to coordinate the upgrade.
            Err(error @ KubeError::Client(_)) => return Err(error),
            Err(error) => pending.push(format!("cannot evict {name}: {error}")),
        }
    }
    Ok(pending)
}

/// Whether `pod` is the only ready cluster DNS pod, and must stay until another DNS pod becomes ready.
///
/// Returns `false` if there is no other DNS pod to wait for. Finished and unschedulable pods do not count.
///
/// kubeadm creates no PodDisruptionBudget for CoreDNS. Kindling adds none either, because a budget would block the
/// drain of a single-node cluster.
fn is_last_dns_pod(client: &impl Writer, pod: &Pod) -> Result<bool, KubeError> {
    let all = dns::pods(client)?;
    let placed = all.iter().filter(|it| !it.is_over() && !it.has_no_place());
    let (working, others): (Vec<&Pod>, Vec<&Pod>) = placed.partition(|it| it.is_available());
    Ok(matches!(working[..], [only] if only.metadata.uid == pod.metadata.uid) && !others.is_empty())
}
