//! Keeps the pods of CoreDNS, and those of Traefik, on different nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::api::api_error;
use host::Host;
use host::api::addons::{DEPLOYMENT, TRAEFIK};
use host::api::admin_client::AdminClient;
use host::api::dns::{Answers, Spread, spread};
use host::api::objects::{Pod, Time};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::role::NodeSpec;

/// How long to wait for the CoreDNS pods to run on more than one node. A timeout is not an error, because the cluster
/// also works with all CoreDNS pods on one node.
const SPREAD_TIMEOUT_SECS: u64 = 120;
/// The maximum interval between two readiness checks of cluster DNS. The interval is short because DNS is the last
/// thing that a bootstrap waits for, so a late check delays the end of the bootstrap.
pub const MAX_POLL_INTERVAL: Duration = Duration::from_millis(700);

pub fn evaluate_spread(client: &AdminClient<'_>) -> Result<(Answers, Spread), KubeError> {
    let answers = Answers::ask(client)?;
    let spread = spread(&answers, &client.nodes()?);
    Ok((answers, spread))
}

/// If all CoreDNS pods run on one node, evicts one pod so that the scheduler can place its replacement on another node.
/// Returns a description of the outcome. A failure is returned as a warning text, and does not stop the node's
/// bootstrap.
///
/// Each call evicts at most one pod. The eviction uses the Eviction API, which respects PodDisruptionBudgets.
///
/// Every control plane node calls this function after joining, so calls can be concurrent. Concurrent calls cannot
/// evict all pods: every caller selects the same pod by UID, and evicts it only while all CoreDNS pods are ready.
pub fn spread_pods(client: &AdminClient<'_>, spec: &NodeSpec, waiting: &mut dyn FnMut(&str)) -> String {
    let mut moved: Option<String> = None;
    let host = client.host();
    let attempt = || {
        let (answers, spread) = match evaluate_spread(client) {
            Ok(found) => found,
            Err(error) => return Attempt::not_yet(error),
        };
        if let Some(node) = &moved
            && answers.ready_pods() < answers.wanted()
        {
            return Attempt::not_yet(format!(
                "the replacement for the CoreDNS pod evicted from {node} is not ready yet"
            ));
        }
        match spread {
            Spread::Settled(placement) => Attempt::Ready(placement),
            Spread::Settling(why) => Attempt::not_yet(why),
            Spread::Together { node, .. } if moved.is_some() => Attempt::Ready(format!(
                "CoreDNS runs only on {node}: the scheduler placed the replacement pod on the same node"
            )),
            Spread::Together { node, pod, uid } => match client.evict(KUBE_SYSTEM, &pod, &uid) {
                Ok(()) => {
                    let message = format!("the CoreDNS pod evicted from {node} has no replacement yet");
                    moved = Some(node);
                    Attempt::not_yet(message)
                }
                Err(error) if error.status() == Some(429) => Attempt::Ready(format!(
                    "CoreDNS runs only on {node}: a PodDisruptionBudget blocks the eviction that would move one pod to another node"
                )),
                // The pod was deleted or replaced: another control plane node evicted it first.
                Err(error) => Attempt::not_yet(error),
            },
        }
    };
    let retry_policy = RetryPolicy {
        longest: MAX_POLL_INTERVAL,
        ..RetryPolicy::seconds(SPREAD_TIMEOUT_SECS.min(spec.deadlines.ready))
    };
    match wait(host, retry_policy, waiting, attempt, "") {
        Ok(placement) => placement,
        Err(error) => format!("warning: {}", error.cause),
    }
}

/// Spreads the CoreDNS pods across nodes again after a rolling upgrade. The upgrade drains one node at a time, which in
/// a small cluster leaves all CoreDNS pods on one node.
pub fn rebalance(spec: &NodeSpec, client: &AdminClient<'_>) {
    let outcome = spread_pods(client, spec, &mut |what| log::info!("waiting: {what}"));
    log::info!("cluster DNS: {outcome}");
}

/// Evicts one pod of CoreDNS or Traefik if all run on one node, and another node has become Ready since the last one was created. A
/// bootstrap cannot always spread them, because it waits neither for workers nor for an operator's own pod network.
///
/// The replacement is newer than that node's readiness, so no further eviction follows if it lands on the same node.
pub fn spread_to_new_nodes(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.control_plane().filter(|_| !spec.adopted) else { return Ok(()) };
    let client = AdminClient::own_first(host, spec, role)?;
    evict_for_new_node(&client, KUBE_SYSTEM, &Answers::ask(&client).map_err(api_error)?)?;
    if !role.kubernetes.images.has_addon(TRAEFIK) {
        return Ok(());
    }
    let deployment = client.find_object(Some(TRAEFIK), TRAEFIK).map_err(api_error)?;
    let mut pods: Vec<Pod> = client.list(Some(TRAEFIK)).map_err(api_error)?;
    pods.retain(|pod| pod.workload() == (DEPLOYMENT, TRAEFIK));
    evict_for_new_node(&client, TRAEFIK, &Answers { deployment, pods, ..Answers::default() })
}

fn evict_for_new_node(client: &AdminClient<'_>, namespace: &str, answers: &Answers) -> Result<(), StepError> {
    // This runs every minute, and the list of Nodes can be large.
    if BTreeSet::from_iter(answers.pods().filter_map(Pod::node)).len() != 1 {
        return Ok(());
    }
    let newest_pod = answers.pods().filter_map(|pod| pod.metadata.creation_timestamp).max();
    let mut nodes = client.nodes().map_err(api_error)?;
    // A kubelet whose clock is ahead must not make its Node look new again and again.
    let is_new = |since: Time| Some(since) >= newest_pod && since.0 <= host::date(client.host());
    nodes.retain(|node| node.condition("Ready").and_then(|it| it.since).is_some_and(is_new));
    if let Spread::Together { pod, uid, .. } = spread(answers, &nodes) {
        client.evict(namespace, &pod, &uid).map_err(api_error)?;
    }
    Ok(())
}
