//! Drains a node, using the Eviction API so that PodDisruptionBudgets are respected.
//!
//! Static pods and DaemonSet pods stay, and [`disruption`](super::disruption) decides about the others.

use std::collections::BTreeSet;
use std::time::Duration;

use super::admin_client::AdminClient;
use super::disruption::{Caution, Occasion, Placement, Snapshot, Verdict, Workload};
use super::objects::{DaemonSet, Node, Pod, Time};
use super::read::Reader;
use super::write::Writer;
use crate::error::StepError;
use crate::kube::KubeError;
use crate::retry::{Attempt, RetryPolicy, wait};
use crate::{Host, date};

#[derive(Clone, Copy)]
pub struct Options {
    /// If no pod terminates for this long, the drain drops its precautions. PodDisruptionBudgets still apply.
    pub max_stall: Duration,
    /// Whether to delete the pods regardless of PodDisruptionBudgets and of their workloads' health, and to ignore pods
    /// that are stuck terminating.
    pub force: bool,
}

/// Tracks the drain of a cordoned node that is about to go down.
///
/// The drain takes three precautions, which it drops if it stalls:
///
/// - It evicts low-priority pods first, because they may depend on high-priority pods such as storage drivers.
/// - It keeps the last available pod of a Deployment, such as cluster DNS, until a replacement is available.
/// - It waits for the volumes of evicted pods to detach.
#[derive(Default)]
pub struct RebootDrain {
    /// Whether the drain is part of a repair, so that a degraded workload holds it only until it stalls.
    pub is_repair: bool,
    /// Whether the node does not return, so that no pod can stay on it.
    pub is_removal: bool,
    /// The UIDs of the pods that remain to be evicted; `None` until the node's pods are first listed.
    ///
    /// Pods that arrive later are not added. A controller may keep placing pods that tolerate the cordon on the node.
    uids: Option<BTreeSet<String>>,
    began: Option<Time>,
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
        let (mut selected, mut staying): (Vec<&Pod>, Vec<&Pod>) =
            pods.iter().filter(|pod| !pod.is_over()).partition(is_selected);

        // A pod's deletion timestamp is the end of its grace period.
        let now = date(host);
        let is_in_grace_period = |pod: &&Pod| pod.metadata.deletion_timestamp.is_some_and(|end| end.0 >= now);
        let uids = Some(selected.iter().map(|pod| pod.metadata.uid.clone()).collect());
        if uids != self.uids || selected.iter().any(is_in_grace_period) {
            (self.uids, self.last_progress) = (uids, host.now());
        }
        let is_stalled = host.now().saturating_sub(self.last_progress) >= options.max_stall;
        let caution = match is_stalled {
            _ if options.force => Caution::Nothing,
            true if self.is_repair => Caution::Budgets,
            true => Caution::DegradedWorkloads,
            false => Caution::Replacements,
        };
        selected.retain(|pod| !options.force || !pod.is_terminating() || is_in_grace_period(pod));

        let began = Some(*self.began.get_or_insert_with(|| start_time(host)));
        let mut leaving =
            decide(client, Occasion::Drain { is_removal: self.is_removal, caution, began }, &selected)?;
        staying.extend(leaving.extract_if(.., |(_, verdict)| *verdict == Verdict::Stay).map(|(pod, _)| pod));
        let rank =
            |(pod, _): &(&Pod, Verdict)| (caution == Caution::Replacements).then_some(pod.spec.priority);
        leaving.sort_by_key(rank);
        for equals in leaving.chunk_by(|one, next| rank(one) == rank(next)) {
            let pending = remove_all(client, equals, options.force)?;
            if !pending.is_empty() {
                return Ok(pending);
            }
        }
        Ok(attached(node, &staying).filter(|_| !is_stalled).into_iter().collect())
    }
}

/// Returns the current time, rounded down to the second like a pod's creation time.
fn start_time(host: &dyn Host) -> Time {
    let now = date(host);
    Time(now - Duration::from_nanos(now.nanosecond().into()))
}

/// Reads the workloads of `pods`, and applies the rule.
fn decide<'p>(
    client: &impl Reader,
    occasion: Occasion,
    pods: &[&'p Pod],
) -> Result<Vec<(&'p Pod, Verdict)>, KubeError> {
    let namespaces =
        BTreeSet::from_iter(pods.iter().filter(|pod| !pod.is_terminating()).map(|pod| pod.namespace()));
    let snapshot =
        if namespaces.is_empty() { Snapshot::default() } else { Snapshot::for_drain(client, &namespaces)? };
    Ok(Placement::new(&snapshot).decide(occasion, pods))
}

/// Cordons the node, evicts its pods, and waits until they are deleted. Succeeds if there is no such Node.
///
/// It selects the same pods as `kubectl drain --ignore-daemonsets --delete-emptydir-data --force` (`pkg/drain` in
/// k8s.io/kubectl). `remedy` is the advice for the operator that is attached to any error.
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
    let began = Some(start_time(client.host()));
    let occasion = Occasion::Drain { is_removal: true, caution: Caution::DegradedWorkloads, began };
    let evict = || {
        let pods = client.pods_on(node)?;
        let remaining: Vec<&Pod> = pods.iter().filter(|pod| uids.contains(&pod.metadata.uid)).collect();
        remove_all(client, &decide(client, occasion, &remaining)?, false)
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

/// Evicts each pod that need not wait, or deletes it with `force`. Returns a message for each pod that still exists.
fn remove_all(client: &impl Writer, pods: &[(&Pod, Verdict)], force: bool) -> Result<Vec<String>, KubeError> {
    let mut pending = Vec::new();
    for (pod, verdict) in pods {
        let (namespace, name) = (pod.namespace(), pod.metadata.full_name());
        let result = match verdict {
            Verdict::Wait(hold) => {
                let owner =
                    if pod.has_controller() { format!("{}: ", Workload::of(pod)) } else { String::new() };
                pending.push(format!("cannot evict {name}: {owner}{hold}"));
                continue;
            }
            _ if pod.is_terminating() => Ok(()),
            _ if force => client.delete_pod(namespace, pod.name(), &pod.metadata.uid),
            _ => client.evict(namespace, pod.name(), &pod.metadata.uid),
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
