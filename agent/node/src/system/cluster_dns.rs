//! Keeps the CoreDNS pods on different nodes.

use std::time::Duration;

use host::Host;
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::dns::{Answers, Spread, spread};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::role::NodeSpec;

/// How long to wait for the CoreDNS pods to spread. The cluster works even if they stay on one node.
const SPREAD_TIMEOUT_SECS: u64 = 120;
/// How long to keep resyncing unready CoreDNS pods during a bootstrap.
///
/// A resync updates an annotation on the pod, so that the kubelet retries the pod without its usual backoff. A pod that
/// is still not ready after this time has a fault that a retry cannot fix.
pub const RESYNC_PERIOD: Duration = Duration::from_secs(30);
/// The maximum interval between checks of whether cluster DNS is ready. It is short because a bootstrap finishes as
/// soon as DNS is ready.
pub const MAX_POLL_INTERVAL: Duration = Duration::from_millis(700);

pub fn evaluate_spread(client: &AdminClient<'_>) -> Result<(Answers, Spread), KubeError> {
    let answers = Answers::ask(client)?;
    let spread = spread(&answers, &client.nodes()?);
    Ok((answers, spread))
}

/// Evicts one CoreDNS pod if all of them run on one node, so that the scheduler places its replacement on another node.
/// Returns a description of the outcome. A failure is only a warning, and does not stop the node's bootstrap.
///
/// Each call evicts at most one pod. It uses the Eviction API, which respects PodDisruptionBudgets.
///
/// Every control plane node calls this function after joining, so calls can be concurrent. Concurrent calls cannot
/// evict all pods: every caller selects the same pod by UID, and evicts it only while all CoreDNS pods are ready.
pub fn spread_pods(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    resync: bool,
    waiting: &mut dyn FnMut(&str),
) -> String {
    let mut moved: Option<String> = None;
    let host = client.host();
    let resync_until = host.now() + RESYNC_PERIOD;
    let attempt = || {
        let (answers, spread) = match evaluate_spread(client) {
            Ok(found) => found,
            Err(error) => return Attempt::not_yet(error),
        };
        if resync && host.now() < resync_until {
            resync_pods(host, client, &answers);
        }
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
                    let message = format!("moving a CoreDNS pod from {node} to another node");
                    moved = Some(node);
                    Attempt::not_yet(message)
                }
                Err(error) if error.status() == Some(429) => Attempt::Ready(format!(
                    "CoreDNS runs only on {node}: a PodDisruptionBudget blocks the eviction"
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

/// Spreads the CoreDNS pods again after the nodes have been drained one at a time. In a small cluster, those drains
/// leave all CoreDNS pods on one node.
pub fn rebalance(spec: &NodeSpec, client: &AdminClient<'_>) {
    let outcome = spread_pods(client, spec, false, &mut |what| log::info!("waiting: {what}"));
    log::info!("cluster DNS: {outcome}");
}

pub fn resync_pods(host: &dyn Host, client: &AdminClient<'_>, answers: &Answers) {
    let nonce = format!("{}-{}", host.hostname(), host.now().as_millis());
    // A failure is harmless: it only delays the start of CoreDNS.
    if let Err(error) = dns::resync_unready_pods(client, answers, &nonce) {
        log::debug!("cannot annotate the unready CoreDNS pods to speed up their start: {error}");
    }
}
