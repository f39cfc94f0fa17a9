//! Drains a node before its reboot, using the Eviction API so that PodDisruptionBudgets are respected.

use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::objects::{Node, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::KubeError;

/// Evicts the node's pods in order of increasing priority.
///
/// Pods that others depend on, such as storage, have a higher priority and so are evicted last. Returns a message for
/// each pod or for the volumes that the drain still waits for. The list is empty when the drain is complete.
pub fn evict_pods(client: &AdminClient<'_>, node: &Node) -> Result<Vec<String>, KubeError> {
    let pods = client.pods_on(node.name())?;
    let (staying, mut leaving): (Vec<&Pod>, Vec<&Pod>) =
        pods.iter().filter(|pod| !pod.is_over()).partition(|pod| pod.stays());
    leaving.sort_by_key(|pod| pod.spec.priority);
    for equals in leaving.chunk_by(|one, next| one.spec.priority == next.spec.priority) {
        let left = evict_all(client, equals)?;
        if !left.is_empty() {
            return Ok(left);
        }
    }
    Ok(attached(node, &staying).into_iter().collect())
}

/// Lists the node's attached volumes if there are more than its static and DaemonSet pods claim.
///
/// A volume that is still attached to a rebooting node prevents its pod from starting on another node.
fn attached(node: &Node, staying: &[&Pod]) -> Option<String> {
    let volumes: Vec<&str> = node.status.volumes_attached.iter().map(|volume| volume.name.as_str()).collect();
    (volumes.len() > staying.iter().map(|pod| pod.claims()).sum())
        .then(|| format!("volumes are still attached: {}", volumes.join(" ")))
}

fn evict_all(client: &AdminClient<'_>, pods: &[&Pod]) -> Result<Vec<String>, KubeError> {
    let mut left = Vec::new();
    for pod in pods {
        let namespace = pod.metadata.namespace.as_deref().unwrap_or("default");
        let name = pod.metadata.full_name();
        if pod.metadata.deletion_timestamp.is_some() {
            left.push(format!("pod {name} is terminating"));
            continue;
        }
        if namespace == KUBE_SYSTEM && is_last_dns_pod(client, pod)? {
            left.push(format!("cannot evict {name}: no other cluster DNS pod is ready yet"));
            continue;
        }
        match client.evict(namespace, pod.name(), &pod.metadata.uid) {
            Ok(()) => left.push(format!("pod {name} is terminating")),
            // 404: the pod is already deleted. 409: a new pod has the same name.
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(KubeError::Status { message, .. }) => left.push(format!("cannot evict {name}: {message}")),
            // This node has lost the Lease.
            Err(error @ KubeError::Client(_)) => return Err(error),
            Err(error) => left.push(format!("cannot evict {name}: {error}")),
        }
    }
    Ok(left)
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
