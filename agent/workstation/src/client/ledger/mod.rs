//! Reads and extends the [`model::ledger`] that the control plane nodes keep. This needs neither etcd nor Kubernetes.

pub mod adopt;
mod fetched;
mod owner;

use std::collections::BTreeMap;
use std::path::Path;

use time::OffsetDateTime;

use crate::client::node_api::Fleet;
use crate::client::node_api::results::{PerNode, successes};
use crate::project::cluster_file::Node;
use host::Host;
use host::linux::Linux;
use model::config::key_change::Conflict;
use model::error::{CliError, Exit};
use model::ledger::history::{Kind, Origin};
use model::ledger::summary::{Rollout, Summary};
use model::node_api::call::View;
use model::role::types::{RoleName, Timestamp};
use model::text::hidden::shown;

pub use fetched::Fetched;
pub use owner::Owner;

pub fn control_planes(fleet: &Fleet) -> Vec<&Node> {
    fleet.cluster.with_role(RoleName::ControlPlane).collect()
}

pub fn summaries(fleet: &Fleet) -> Vec<PerNode<'_, Summary>> {
    fleet.each(&control_planes(fleet), |node| fleet.get(node, View::Ledger))
}

/// Combines the summaries of the nodes that have responded. The write key is that of a node with the newest generation.
pub fn combine(results: &[PerNode<'_, Summary>]) -> Option<Summary> {
    let mut all = successes(results).map(|(_, it)| it).max_by_key(|it| it.generation)?.clone();
    let mut history = BTreeMap::<&str, &Rollout>::new();
    for (_, summary) in successes(results) {
        all.keys.extend(summary.keys.iter().cloned());
        all.retired.extend(summary.retired.iter().cloned());
        all.destroyed.extend(summary.destroyed.iter().cloned());
        all.operators.extend(summary.operators.clone());
        all.identity.merge(summary.identity.clone());
        all.revoked.extend(summary.revoked.iter().cloned());
        all.api_server.keys.extend(summary.api_server.keys.iter().cloned());
        all.api_server.restorable.extend(summary.api_server.restorable.iter().cloned());
        let rank = |it: &Rollout| (it.generation, it.outcome, it.origin.author.is_some());
        for rollout in &summary.history {
            let known = history.entry(&rollout.id).or_insert(rollout);
            *known = std::cmp::max_by_key(*known, rollout, |it| rank(it));
        }
    }
    all.history = history.into_values().cloned().collect();
    all.history.sort_by_key(|it| (it.origin.time, it.generation));
    Some(all)
}

/// Returns `None` if no control plane node provides a ledger.
pub fn summary(fleet: &Fleet) -> Option<Summary> {
    combine(&summaries(fleet))
}

/// The error of a command that has refused the secrets file `path` before any change.
pub fn outdated(path: &Path, conflict: Conflict, exit: Exit) -> CliError {
    CliError::new(
        exit,
        format!("cannot use {}: {conflict}; nothing was changed", path.display()),
        conflict.remedy(),
    )
}

pub fn now() -> u64 {
    OffsetDateTime::now_utc().unix_timestamp().unsigned_abs()
}

/// Describes a rollout that this command starts.
pub fn origin() -> Origin {
    let account = || nix::unistd::User::from_uid(nix::unistd::geteuid()).ok().flatten().map(|it| it.name);
    let user = std::env::var("USER")
        .ok()
        .filter(|it| !it.is_empty())
        .or_else(account)
        .unwrap_or_else(|| "unknown".into());
    Origin {
        author: Some(shown(&format!("{user}@{}", Linux::default().hostname()))),
        time: now(),
        ..Origin::default()
    }
}

pub fn time_of(origin: &Origin) -> String {
    let time = i64::try_from(origin.time).ok().and_then(|it| OffsetDateTime::from_unix_timestamp(it).ok());
    time.map_or("-".into(), |it| Timestamp(it).to_string())
}

/// Returns a phrase such as `generation 3, applied by ada@desk at 2026-01-31T12:00:00Z`.
pub fn describe(rollout: &Rollout) -> String {
    let author = rollout.origin.author.as_deref().map_or("an earlier release of Kindling".into(), shown);
    let what = match rollout.generation {
        Some(number) => format!("generation {number}"),
        None if rollout.kind == Kind::Direct => "a change of one node".into(),
        None => "an unfinished change".into(),
    };
    format!("{what}, applied by {author} at {}", time_of(&rollout.origin))
}
