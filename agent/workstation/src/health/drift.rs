//! Adds the differences from the cluster file to `kindling status`.
//!
//! Drift is not a finding: a cluster is healthy while an edit to its file waits to be applied.

use super::ClusterStatus;
use crate::client::diff::Comparer;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, reports};
use crate::project::cluster_file::Node;
use crate::project::seeds::role_file_without_secrets;
use host::api::objects;
use model::role::types::Certificate;
use model::text::output::short_list;

/// Compares the nodes that have reported their health. Passwords are not compared, so no secrets file is needed.
pub fn add(
    status: &mut ClusterStatus,
    fleet: &Fleet,
    ca: &Certificate,
    live: &[objects::Node],
    reports: &[reports::Health<'_>],
) {
    let role_file = |node: &Node| role_file_without_secrets(&fleet.cluster, ca, node);
    let diff = Comparer::new(fleet, &role_file, live)
        .compare(&Vec::from_iter(successes(reports).map(|(node, _)| node)), true);
    if let Some(error) = diff.errors.values().next() {
        let names = short_list(&Vec::from_iter(diff.errors.keys().cloned()));
        status.notes.push(format!("cannot check {names} for drift: {error}"));
    }
    status.drift = Some(diff);
}
