//! Sends each node its new configuration, which stays inactive until a rollout or a direct change activates it.

use crate::client::diff::{Comparer, Diff};
use crate::client::node_api::{Fleet, NodeError};
use model::config::{FirstVersion, Staged};
use model::node_api::call::Call;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use time::OffsetDateTime;

pub fn stage(
    fleet: &Fleet,
    comparer: &Comparer<'_>,
    diff: &Diff,
    revision: &str,
    direct: bool,
) -> Result<(), NodeError> {
    let changes = BTreeMap::from_iter(diff.nodes.iter().map(|it| (it.name.as_str(), &it.changes)));
    let nodes =
        Vec::from_iter(fleet.cluster.nodes.iter().filter(|node| changes.contains_key(node.name.as_str())));
    let results = fleet.each(&nodes, |node| {
        let staged = Staged {
            version: FirstVersion,
            revision: revision.into(),
            issued: OffsetDateTime::now_utc().unix_timestamp().unsigned_abs(),
            config: comparer.config(node),
            direct,
            approved: changes[node.name.as_str()].clone(),
        };
        fleet.call_with_retries::<IgnoredAny>(node, &Call::Stage(Box::new(staged)))
    });
    results.into_iter().try_for_each(|(_, result)| result.map(drop))
}
