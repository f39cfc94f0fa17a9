//! Decides how `kindling restore --undo` returns to the etcd data from before the last restore.

use std::collections::BTreeSet;

use crate::client::node_api::reports::Health;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, Runner};
use crate::project::cluster_file::Node;
use model::error::{CliError, Exit};
use model::node_api::call::View;
use model::node_api::operation::Operation;
use model::node_api::views::PreviousData;

pub enum Undo<'n> {
    /// No member's data has been replaced, so these fenced members only need to start again.
    Unfence(Vec<&'n Node>),
    /// This member has the newest copy of the previous data.
    Restore(&'n Node, PreviousData),
}

/// Lists the data that finished restores have set aside. The list is empty while a restore is unfinished.
pub fn earlier_data(fleet: &Fleet, health: &[Health<'_>]) -> BTreeSet<String> {
    let members = || successes(health).filter(|(node, _)| node.role == fleet.cluster.etcd_role());
    if members().any(|(_, status)| status.fenced || status.restoring) {
        return BTreeSet::new();
    }
    let results = fleet.each(&Vec::from_iter(members().map(|(node, _)| node)), |node| {
        fleet.get::<Option<PreviousData>>(node, View::PreviousData)
    });
    successes(&results).filter_map(|(_, data)| Some(data.as_ref()?.snapshot.clone())).collect()
}

pub fn plan<'n>(runner: &Runner<'_>, health: &[Health<'n>]) -> Result<Undo<'n>, CliError> {
    let fleet = runner.fleet;
    let members =
        Vec::from_iter(successes(health).filter(|(node, _)| node.role == fleet.cluster.etcd_role()));
    let fenced = Vec::from_iter(members.iter().filter(|(_, status)| status.fenced).map(|(node, _)| *node));
    // An unreachable member may have restored the snapshot. An unfenced member must still list each fenced one.
    let is_unchanged = members.len() == fleet.etcd_nodes().len()
        && members.iter().all(|(_, status)| !status.restoring)
        && fenced.iter().all(|node| runner.check(node, Operation::Unfence).is_ok());
    if !fenced.is_empty() && is_unchanged {
        return Ok(Undo::Unfence(fenced));
    }
    let results = fleet.each(&Vec::from_iter(members.iter().map(|(node, _)| *node)), |node| {
        fleet.get::<Option<PreviousData>>(node, View::PreviousData)
    });
    for error in results.iter().filter_map(|(_, result)| result.as_ref().err()) {
        runner.print(&format!("warning: cannot read the previous data of {error}"));
    }
    let newest = successes(&results)
        .filter_map(|(node, data)| Some((node, data.clone()?)))
        .max_by_key(|(_, data)| data.revision);
    newest.map(|(node, data)| Undo::Restore(node, data)).ok_or_else(|| {
        CliError::new(
            Exit::Failed,
            "cannot undo: no reachable etcd member has data from before a restore",
            "power on the missing members, or restore a snapshot from `kindling snapshot list`",
        )
    })
}
