//! Keeps the CoreDNS pods on different nodes.

use std::time::Duration;

use host::Host;
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::dns::{Answers, Spread, spread};
use host::api::eviction::evict;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::role::NodeSpec;

/// The most seconds that a bring-up waits for pods to be moved: the cluster works without it.
const MOVE: u64 = 120;
/// How long a bootstrap asks the kubelets to resync CoreDNS. Pods that take longer have a fault that a resync cannot fix.
pub const RESYNC_PERIOD: Duration = Duration::from_secs(30);
/// The longest interval between two checks of cluster DNS, which is the last thing that a bootstrap waits for.
pub const MAX_POLL_INTERVAL: Duration = Duration::from_millis(700);

pub fn evaluate_spread(client: &AdminClient<'_>) -> Result<(Answers, Spread), KubeError> {
    let answers = Answers::ask(client)?;
    let nodes: List<Node> = client.read("/api/v1/nodes")?;
    let spread = spread(&answers, &nodes.items);
    Ok((answers, spread))
}

/// Evicts one of the pods, by the Eviction API, which respects disruption budgets; the scheduler places the next one on
/// another machine. Every control plane does so when it has joined, so several may at once: they choose the same pod, by
/// its UID, and only while all run, so that one always stays. At most one is evicted in a run, and whatever comes of it,
/// the node's bring-up goes on.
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
                "a CoreDNS pod went from {node}: the one in its place is not ready yet"
            ));
        }
        match spread {
            Spread::Settled(where_) => Attempt::Ready(where_),
            Spread::Settling(why) => Attempt::not_yet(why),
            Spread::Together { node, .. } if moved.is_some() => {
                Attempt::Ready(format!("CoreDNS runs on {node} alone: the scheduler placed it there again"))
            }
            Spread::Together { node, pod, uid } => match evict(client, "kube-system", &pod, &uid) {
                Ok(()) => {
                    let said = format!("a CoreDNS pod goes from {node} to another machine");
                    moved = Some(node);
                    Attempt::not_yet(said)
                }
                Err(error) if error.status() == Some(429) => Attempt::Ready(format!(
                    "CoreDNS runs on {node} alone: a PodDisruptionBudget keeps it there"
                )),
                // The pod is gone or was replaced: another control plane was faster.
                Err(error) => Attempt::not_yet(error),
            },
        }
    };
    let retry_policy =
        RetryPolicy { longest: MAX_POLL_INTERVAL, ..RetryPolicy::seconds(MOVE.min(spec.deadlines.ready)) };
    match wait(host, retry_policy, waiting, attempt, "") {
        Ok(placement) => placement,
        Err(error) => format!("warning: {}", error.cause),
    }
}

/// Spreads cluster DNS again after nodes were emptied one after the other: in a small cluster all of it is where the last ones went.
pub fn rebalance(spec: &NodeSpec, client: &AdminClient<'_>) {
    let outcome = spread_pods(client, spec, false, &mut |what| log::info!("waiting: {what}"));
    log::info!("cluster DNS: {outcome}");
}

pub fn resync_pods(host: &dyn Host, client: &AdminClient<'_>, answers: &Answers) {
    let nonce = format!("{}-{}", host.hostname(), host.now().as_millis());
    // Without the resync, CoreDNS only starts later.
    if let Err(error) = dns::resync_unready_pods(client, answers, &nonce) {
        log::debug!("cannot resync the CoreDNS pods: {error}");
    }
}
