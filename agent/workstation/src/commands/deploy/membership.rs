//! Compares the nodes that get a VM with the members of the running cluster.

use super::seeds::SeedSource;
use crate::client::diff::Comparer;
use crate::client::kubernetes::{self, refused};
use crate::client::node_api::reports;
use crate::client::node_api::results::successes;
use crate::hypervisor::Problem;
use crate::project::cluster_file::Node;
use crate::project::seeds::role_file;
use host::api::read::Reader;
use model::error::CliError;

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
    let live =
        kubernetes::connect(&config, Some(source.cluster)).and_then(|it| it.nodes().map_err(refused)).ok();
    let reports = source.fleet.as_ref().map(|it| reports::collect(it, created)).unwrap_or_default();
    for node in created {
        let is_ready = live.iter().flatten().any(|it| it.name() == node.name.as_str() && it.is_ready());
        if is_ready || successes(&reports).any(|(it, _)| it.name == node.name) {
            refusals.push(Problem::new(
                format!("{} is running, but not in a VM that Kindling owns", node.name),
                "if its machine has just stopped, retry in a minute. If the node runs elsewhere, pass the names of the nodes to deploy",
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
