//! Implements `kindling node shutdown`.

use serde_json::json;

use super::flags::PowerFlags;
use crate::client::node_api::results::{PerNode, successes};
use crate::client::node_api::{Fleet, NodeError, Runner};
use crate::commands::flags::ClusterAccess;
use crate::commands::output::print_results;
use crate::commands::prompt::confirm;
use crate::commands::rolling::Confirmed;
use crate::console;
use model::error::{CliResult, Exit};
use model::text::output::DRY_RUN;

pub(super) fn run(flags: &PowerFlags, access: &ClusterAccess, fleet: &Fleet, json: bool) -> CliResult {
    let (Confirmed { change, yes }, power) = (&flags.confirmed, flags.get());
    let probed = change.probe(fleet)?;
    let nodes = Vec::from_iter(successes(&probed).map(|(node, ())| node));
    if !change.selector.all {
        power.check_together(fleet, &nodes)?;
        return flags.shut_down(access, fleet, json);
    }
    let pass = |dry_run| -> Result<Vec<PerNode<'_, _>>, NodeError> {
        let runner = Runner::new(fleet, dry_run, json);
        let done = if nodes.is_empty() { Vec::new() } else { power.shut_down_cluster(&runner, &nodes)? };
        let messages = runner.take_messages();
        let results = done.into_iter().chain(probed.iter().filter(|(_, probe)| probe.is_err()).cloned());
        Ok(Vec::from_iter(results.map(|(node, result)| {
            let own =
                Vec::from_iter(messages.iter().filter(|it| it.starts_with(&format!("{}: ", node.name))));
            (node, result.map(|()| json!({ "dry_run": dry_run, "messages": own })))
        })))
    };
    if change.dry_run {
        return Ok(print_results(&pass(true)?, json, || format!("{DRY_RUN}\n")));
    }
    if !yes && !nodes.is_empty() {
        pass(true)?.iter().filter_map(|(_, result)| result.as_ref().err()).for_each(console::error);
        if !confirm() {
            return Ok(Exit::Usage);
        }
    }
    let next = "next: to start the cluster, power the nodes on in any order\n";
    Ok(print_results(&pass(false)?, json, || if nodes.is_empty() { String::new() } else { next.into() }))
}
