//! Adds what the nodes report through the node API to the status of the cluster.

use super::{ClusterStatus, Finding, Health, Reason};
use crate::client::node_api::reports;
use crate::client::node_api::results::successes;
use model::text::output::short_list;

pub fn findings(reports: &[reports::Health<'_>]) -> Vec<Finding> {
    let faults =
        successes(reports).flat_map(|(node, status)| status.faults.iter().map(move |fault| (node, fault)));
    faults
        .map(|(node, fault)| Finding {
            reason: Reason::NodeFault,
            about: node.name.to_string(),
            what: format!("{}: {}", reports::subject(fault), fault.cause),
            remedy: fault.remedy.clone(),
        })
        .collect()
}

/// An unreachable node API is only a note, because this workstation may have no route to the nodes.
pub fn add(status: &mut ClusterStatus, reports: &[reports::Health<'_>]) {
    status.findings.extend(findings(reports));
    if !status.findings.is_empty() {
        (status.state, status.well) = (Health::Unhealthy, false);
    }
    let is_left = |name: &String| status.migration.iter().flat_map(|it| &it.left).any(|it| it.name == *name);
    let failed: Vec<String> = reports
        .iter()
        .filter(|(_, it)| it.is_err())
        .map(|(node, _)| node.name.to_string())
        .filter(|name| !is_left(name))
        .collect();
    if !failed.is_empty() {
        status.notes.push(format!(
            "cannot query the node API of {}: run `kindling node status` for the cause",
            short_list(&failed)
        ));
    }
}
