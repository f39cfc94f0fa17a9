//! Waits until no pod depends on a token of the service account key that a rotation is about to drop.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Rotator;
use crate::client::kubernetes::refused;
use crate::client::ledger::Owner;
use crate::client::node_api::{Cause, Fleet};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::secrets::Secrets;
use host::api::objects::Pod;
use host::api::read::Reader;
use host::api::upgrade::list_interval;
use host::poll::Poller;
use model::error::{CliError, Exit};
use model::identity::fingerprints;
use model::node_api::call::View;
use model::node_api::views::PodTokens;
use model::text::output::short_list;

/// How long a client keeps a token in memory before it reads the file again (`NewCachedFileTokenSource` in client-go).
///
/// Nothing shows that it has done so: the cache is private to the process, and the API server neither logs nor counts the
/// key of a valid token (pkg/serviceaccount/metrics.go). The first request with a dropped key would fail.
const TOKEN_CACHE_TIME: Duration = Duration::from_secs(60);

impl Rotator<'_> {
    pub(super) fn await_tokens(&self, secrets: &Secrets) -> Result<(), CliError> {
        let (fleet, kube) = (&Owner::new(self.cluster, secrets)?.fleet, self.session(secrets)?.kube);
        let keys = fingerprints(&secrets.service_account.public);
        let timeout = Duration::from_secs(self.pace.health_timeout * 60);
        let (poller, mut reported) =
            (Poller::new(timeout, list_interval(self.cluster.nodes.len())), Vec::new());
        loop {
            let pods = kube.list::<Pod>(None).map_err(refused)?;
            let left = outdated_pods(fleet, &self.included(), &pods, &keys);
            if left.is_empty() {
                break;
            }
            let cause =
                format!("these pods have no token from the key that now signs: {}", short_list(&left));
            if reported != left {
                self.console.print(format!("waiting, because {cause}"));
                reported = left;
            }
            if poller.again() {
                continue;
            }
            if !self.force {
                let remedy = "delete these pods, or run `kindling node restart kubelet NODE` for their nodes. Then repeat the command. If the pods do not use the Kubernetes API, add --force";
                return Err(CliError::new(Exit::Failed, cause, remedy));
            }
            console::warn(cause);
            break;
        }
        self.console
            .print(format!("waiting {} s for the pods to read their new tokens", TOKEN_CACHE_TIME.as_secs()));
        std::thread::sleep(TOKEN_CACHE_TIME);
        Ok(())
    }
}

/// Names the running pods whose token file none of `keys` has signed, and the nodes that cannot tell.
///
/// The kubelet no longer updates the volumes of a terminating pod. The agent of release 0.5.0 reports no tokens.
pub fn outdated_pods(fleet: &Fleet, nodes: &[&Node], pods: &[Pod], keys: &BTreeSet<String>) -> Vec<String> {
    let running = Vec::from_iter(pods.iter().filter(|pod| pod.runs() && !pod.is_terminating()));
    let hosts = BTreeSet::from_iter(running.iter().filter_map(|pod| pod.node()));
    let nodes = Vec::from_iter(nodes.iter().copied().filter(|node| hosts.contains(node.name.as_str())));
    let (mut uids, mut left) = (BTreeSet::new(), Vec::new());
    for (node, result) in fleet.each(&nodes, |node| fleet.get::<PodTokens>(node, View::PodTokens)) {
        match result {
            Ok(tokens) => {
                uids.extend(tokens.into_iter().filter(|(key, _)| !keys.contains(key)).flat_map(|it| it.1))
            }
            Err(error) if error.reason == Cause::Unsupported => {}
            Err(error) => left.push(format!("perhaps those of {} ({})", node.name, error.cause)),
        }
    }
    let outdated = running.iter().filter(|pod| uids.contains(&pod.metadata.uid));
    left.extend(
        outdated.map(|pod| format!("{} on {}", pod.metadata.full_name(), pod.node().unwrap_or_default())),
    );
    left
}
