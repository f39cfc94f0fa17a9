//! Drains a node, using the Eviction API so that PodDisruptionBudgets are respected.
//!
//! Static pods and DaemonSet pods stay. Pods without a controller and pods with `emptyDir` volumes are evicted.
//! An upgrade calls [`before_reboot`], and a reset calls [`before_removal`].

use std::time::Duration;

use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::objects::{DaemonSet, Node, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};

/// Whether a drain may evict the last ready cluster DNS pod before its replacement is ready.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastDnsPod {
    Keep,
    Evict,
}

/// Performs one pass of draining a cordoned node, evicting its pods in order of increasing priority.
///
/// Pods that other pods depend on, such as storage drivers, have a higher priority and so are evicted last.
///
/// Returns messages that describe what the drain still waits for: remaining pods or attached volumes. The list is
/// empty when the drain is complete.
pub fn before_reboot(client: &AdminClient<'_>, node: &Node) -> Result<Vec<String>, KubeError> {
    let pods = client.pods_on(node.name())?;
    let (staying, mut evictable): (Vec<&Pod>, Vec<&Pod>) =
        pods.iter().filter(|pod| !pod.is_over()).partition(|pod| pod.stays());
    evictable.sort_by_key(|pod| pod.spec.priority);
    for equals in evictable.chunk_by(|one, next| one.spec.priority == next.spec.priority) {
        let pending = evict_all(client, equals, LastDnsPod::Keep)?;
        if !pending.is_empty() {
            return Ok(pending);
        }
    }
    Ok(attached(node, &staying).into_iter().collect())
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
        evict_all(client, &remaining, LastDnsPod::Evict)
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
fn cordon_and_select(client: &AdminClient<'_>, name: &str) -> Result<Vec<String>, KubeError> {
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
/// `staying` lists the pods that are not evicted (static and DaemonSet pods). Each of their volume claims accounts for
/// one attached volume. The drain waits if more volumes than that are attached.
fn attached(node: &Node, staying: &[&Pod]) -> Option<String> {
    let volumes: Vec<&str> = node.status.volumes_attached.iter().map(|volume| volume.name.as_str()).collect();
    (volumes.len() > staying.iter().map(|pod| pod.claims()).sum())
        .then(|| format!("volumes are still attached: {}", volumes.join(" ")))
}

/// Requests the eviction of each pod, and returns a message for each pod that still exists.
fn evict_all(
    client: &AdminClient<'_>,
    pods: &[&Pod],
    last_dns_pod: LastDnsPod,
) -> Result<Vec<String>, KubeError> {
    let mut pending = Vec::new();
    for pod in pods {
        let namespace = pod.namespace();
        let name = pod.metadata.full_name();
        if pod.metadata.deletion_timestamp.is_some() {
            pending.push(format!("pod {name} is terminating"));
            continue;
        }
        if last_dns_pod == LastDnsPod::Keep && namespace == KUBE_SYSTEM && is_last_dns_pod(client, pod)? {
            pending.push(format!("cannot evict {name}: no other cluster DNS pod is ready yet"));
            continue;
        }
        match client.evict(namespace, pod.name(), &pod.metadata.uid) {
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
fn is_last_dns_pod(client: &AdminClient<'_>, pod: &Pod) -> Result<bool, KubeError> {
    let all = dns::pods(client)?;
    let works = |it: &&Pod| it.metadata.deletion_timestamp.is_none() && it.is_ready();
    let placed = all.iter().filter(|it| !it.is_over() && !it.has_no_place());
    let (working, others): (Vec<&Pod>, Vec<&Pod>) = placed.partition(works);
    Ok(matches!(working[..], [only] if only.metadata.uid == pod.metadata.uid) && !others.is_empty())
}
