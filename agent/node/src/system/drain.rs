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

/// Performs one pass of the drain of a cordoned node, evicting its pods in order of increasing priority.
///
/// Pods that others depend on, such as storage, have a higher priority and so are evicted last. Returns a message for
/// each pod or for the volumes that the drain still waits for. The list is empty when the drain is complete.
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
/// `remedy` is the remedy for any failure.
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

/// Lists the node's attached volumes if there are more than its static and DaemonSet pods claim.
///
/// A volume that is still attached to a rebooting node prevents its pod from starting on another node.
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
            // This node has lost the Lease.
            Err(error @ KubeError::Client(_)) => return Err(error),
            Err(error) => pending.push(format!("cannot evict {name}: {error}")),
        }
    }
    Ok(pending)
}

/// Whether this is the only ready cluster DNS pod while another DNS pod is not ready yet.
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
