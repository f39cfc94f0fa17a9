//! Compares the nodes that get a VM with the members of the running cluster.

use std::sync::Once;
use std::time::Duration;

use super::seeds::SeedSource;
use crate::client::diff::Comparer;
use crate::client::kubernetes::{self, refused};
use crate::client::node_api::reports;
use crate::client::node_api::results::successes;
use crate::console;
use crate::hypervisor::Problem;
use crate::project::cluster_file::Node;
use crate::project::seeds::role_file;
use host::api::objects::Node as KubeNode;
use host::api::read::Reader;
use host::poll::Poller;
use model::error::CliError;

/// The Node of a VM that has just been deleted stays Ready for the controller manager's grace period, by default 50 s.
const NOT_READY_TIMEOUT: Duration = Duration::from_secs(75);

/// Refuses each of the `created` nodes that is running already. Returns whether the other nodes do not know one of them.
pub fn check(
    source: &SeedSource<'_>,
    created: &[&Node],
    refusals: &mut Vec<Problem>,
) -> Result<bool, CliError> {
    if created.is_empty() {
        return Ok(false);
    }
    // A load balancer can be created while the API is down. The other roles have been refused for lack of a token.
    let config = source.kubeconfig()?;
    let reports = source.fleet.as_ref().map(|it| reports::collect(it, created)).unwrap_or_default();
    let responds = |node: &Node| successes(&reports).any(|(it, _)| it.name == node.name);
    let (poller, notice) = (Poller::new(NOT_READY_TIMEOUT, Duration::from_secs(2)), Once::new());
    let is_ready = |live: Option<&[KubeNode]>, node: &Node| {
        live.into_iter().flatten().any(|it| it.name() == node.name.as_str() && it.is_ready())
    };
    let live = loop {
        let kube = kubernetes::connect(&config, Some(source.cluster));
        let live = kube.and_then(|it| it.nodes().map_err(refused)).ok();
        let Some(node) = created.iter().find(|it| is_ready(live.as_deref(), it) && !responds(it)) else {
            break live;
        };
        notice.call_once(|| {
            console::note(format!("{} has no VM; waiting until its Node is not Ready", node.name))
        });
        if !poller.again() {
            break live;
        }
    };
    for node in created {
        if is_ready(live.as_deref(), node) || responds(node) {
            refusals.push(Problem::new(
                format!("{} is running, but not in a VM that Kindling owns", node.name),
                "if the node runs elsewhere, pass the names of the nodes to deploy",
            ));
        }
    }
    let (Some(fleet), Some(live), false) = (&source.fleet, live, source.cluster.adopted) else {
        return Ok(false);
    };
    let role_file = |node: &Node| role_file(source.cluster, source.secrets, node);
    let diff = Comparer::new(fleet, &role_file, &live).compare(&fleet.all(), false);
    let is_new = |node: &&Node| diff.new_nodes.contains(&node.name.to_string());
    Ok(diff.changes().next().is_some() && created.iter().any(is_new))
}
