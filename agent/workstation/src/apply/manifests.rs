//! Refuses the edit of a manifest that the cluster would ignore, unless the cluster file asks for that.

use crate::client::diff::Diff;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::project::cluster_file::Cluster;
use model::config::change::{Change, Difference};

/// The key under which a control plane node lists the manifests that the cluster has yet to apply.
const PENDING_KEY: &str = "applied manifests";

pub fn refusals(cluster: &Cluster, diff: &Diff) -> Vec<Refusal> {
    let is_replaced = |key: String| {
        diff.changes().filter(|it| it.key == key).filter_map(Change::values).any(|(from, _)| !from.is_null())
    };
    let is_pending = |name: &String| {
        let mut lists = diff.cluster.iter().filter(|it| it.key == PENDING_KEY);
        lists.any(|it| matches!(&it.difference, Difference::Drift { fields } if fields.contains(name)))
    };
    // The correction of a manifest that has always failed is applied. After "sync", only the new mode is pending.
    let is_ignored = |name: &&String| {
        is_replaced(format!("manifests.{name}.sha256"))
            && (!is_pending(name) || is_replaced(format!("manifests.{name}.mode")))
    };
    let refusal = |name| {
        Refusal::new(
            Reason::ChangeNotPossible,
            format!(
                "the manifest {name} has been edited, but its default mode \"once\" ignores edits after the manifest has been applied"
            ),
            "to apply the edit, set mode = \"sync\" in its [[manifests]] table. To leave the applied objects as they are, set mode = \"once\"",
        )
    };
    cluster.manifests_without_mode.iter().filter(is_ignored).map(refusal).collect()
}
