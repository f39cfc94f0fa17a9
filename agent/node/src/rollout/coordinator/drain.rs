//! Pods leave a node before it starts again: by the Eviction API, so that disruption budgets hold.

use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::eviction::evict;
use host::api::objects::{List, Node, Pod};
use host::api::read::Reader;
use host::kube::KubeError;

/// Asks pods to leave the node, those of the lowest priority first: what serves the others, storage for instance, has a higher one.
/// Returns what is waited for, each with what keeps it; nothing when the node is empty.
pub fn evict_pods(client: &AdminClient<'_>, node: &Node) -> Result<Vec<String>, KubeError> {
    let pods: List<Pod> =
        client.read(&format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", node.name()))?;
    let (staying, mut leaving): (Vec<&Pod>, Vec<&Pod>) =
        pods.items.iter().filter(|pod| !pod.is_over()).partition(|pod| pod.stays());
    leaving.sort_by_key(|pod| pod.spec.priority);
    for equals in leaving.chunk_by(|one, next| one.spec.priority == next.spec.priority) {
        let left = evict_all(client, equals)?;
        if !left.is_empty() {
            return Ok(left);
        }
    }
    Ok(attached(node, &staying).into_iter().collect())
}

/// The node's volumes, while there are more of them than the pods that stay can have. One that is attached to a machine that restarts
/// keeps its pod from starting elsewhere.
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
            left.push(format!("{name} ends"));
            continue;
        }
        if namespace == "kube-system" && is_last_of_dns(client, pod)? {
            left.push(format!("{name} stays: no other pod of cluster DNS is ready yet"));
            continue;
        }
        match evict(client, namespace, pod.name(), &pod.metadata.uid) {
            Ok(()) => left.push(format!("{name} ends")),
            // 404: gone; 409: another pod has its name by now.
            Err(error) if matches!(error.status(), Some(404 | 409)) => {}
            Err(KubeError::Status { message, .. }) => left.push(format!("{name} stays: {message}")),
            // The lease is lost.
            Err(error @ KubeError::Client(_)) => return Err(error),
            Err(error) => left.push(format!("{name} stays: {error}")),
        }
    }
    Ok(left)
}

/// Whether this pod alone resolves names, and another one is on its way. kubeadm gives CoreDNS no disruption budget, and one of Kindling's
/// would keep a cluster's only node from being drained.
fn is_last_of_dns(client: &AdminClient<'_>, pod: &Pod) -> Result<bool, KubeError> {
    let all = client.read::<List<Pod>>(dns::PODS)?.items;
    let works = |it: &&Pod| it.metadata.deletion_timestamp.is_none() && it.is_ready();
    let placed = all.iter().filter(|it| !it.is_over() && !it.has_no_place());
    let (working, others): (Vec<&Pod>, Vec<&Pod>) = placed.partition(works);
    Ok(matches!(working[..], [only] if only.metadata.uid == pod.metadata.uid) && !others.is_empty())
}
