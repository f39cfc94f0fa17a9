//! Turns the differences from the cluster file into a rollout plan, or into refusals.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::client::diff::{Diff, etcd_quota};
use crate::client::rollout::launch::Launch;
use crate::client::rollout::refusal::{Reason, Refusal};
use model::config::change::{Change, Class};
use model::config::passes::Pass;
use model::error::CliError;
use model::upgrade::{Apply, FollowUp, Plan, Target, Work};

pub fn refusals(diff: &Diff) -> impl Iterator<Item = Refusal> {
    let impossible = diff.changes().filter(|change| change.class == Class::NotPossible);
    let by_key = BTreeMap::from_iter(
        impossible.map(|change| (&change.key, change.note.as_deref().unwrap_or_default())),
    );
    let keys = by_key.into_iter().map(|(key, remedy)| {
        let [key, remedy] = [key, remedy].map(model::text::hidden::shown);
        let cause = match key.as_str() {
            etcd_quota::KEY => format!("`{key}` is too small: etcd could reject all writes"),
            _ => format!("`{key}` cannot be changed in a running cluster"),
        };
        Refusal::new(Reason::ChangeNotPossible, cause, remedy)
    });
    let missing = diff.missing_from_file.iter().filter(|it| it.blocks_apply).map(|it| {
        Refusal::new(
            Reason::NodeMissingFromFile,
            format!("{} is still part of the cluster, but is missing from the cluster file", it.name),
            "restore its line. Delete a line only after `kindling node remove NODE`",
        )
    });
    keys.chain(missing)
}

pub fn adds_key(change: &Change) -> bool {
    let lists = change
        .values()
        .filter(|_| change.key == "encryption.keys")
        .and_then(|(old, new)| old.as_array().zip(new.as_array()));
    lists.is_some_and(|(old, new)| new.iter().any(|key| !old.contains(key)))
}

pub fn plan_of(launch: &Launch<'_>, diff: &Diff, pass: Option<Pass>) -> Result<Plan, CliError> {
    let targets = diff
        .nodes
        .iter()
        .map(|it| (it.name.clone(), Target { class: it.class, outage: it.outage, edit: it.edit.clone() }));
    let concurrent = !diff.is_serial && diff.nodes.len() > 1;
    let apply = Apply {
        targets: targets.collect(),
        follow_up: Some(follow_up(diff, pass)),
        rotation: None,
        concurrent,
    };
    launch.plan(Work::Apply(apply), &diff.new_nodes)
}

fn follow_up(diff: &Diff, pass: Option<Pass>) -> FollowUp {
    let list = |value: &Value| serde_json::from_value::<Vec<String>>(value.clone()).unwrap_or_default();
    let lists = |key: &str| {
        diff.changes()
            .find(|it| it.key == key)
            .and_then(Change::values)
            .map(|(from, to)| (list(from), list(to)))
    };
    let (dns, (old_addons, addons)) = (lists("network.dns"), lists("addons").unwrap_or_default());
    FollowUp {
        install_addons: addons.into_iter().filter(|name| !old_addons.contains(name)).collect(),
        restart_dns: dns.is_some(),
        rewrite_secrets: pass == Some(Pass::Rewrite)
            || diff.changes().any(|it| it.key == "encryption.write_key"),
        dns_forwarding: dns
            .filter(|(old, new)| old.is_empty() != new.is_empty())
            .map(|(old, _)| old.is_empty()),
    }
}
