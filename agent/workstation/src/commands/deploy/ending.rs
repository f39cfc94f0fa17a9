//! Waits until the new nodes are ready, and removes their seeds from the hypervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use serde_json::json;

use super::seeds::SeedSource;
use crate::client::node_api::reports;
use crate::client::node_api::results::successes;
use crate::commands::ending::print_verdict;
use crate::console::{self, Console};
use crate::health::done::{Ending, Expectation, Verdict};
use crate::health::{Observation, Observer};
use crate::hypervisor::{Found, Site};
use crate::project::cluster_file::Node;
use model::error::{CliError, CliResult, Exit};
use model::status::State;
use model::text::output::{DRY_RUN, short_list};

pub const KEPT_SEEDS: &str = "the hypervisor still stores the new VMs' seeds, which contain secrets";

/// Ends a command that does not wait for the nodes.
pub fn leave(console: Console, has_seeds: bool) -> Exit {
    if has_seeds {
        console.print(format!(
            "{KEPT_SEEDS}\nnext: run `kindling deploy`, which waits for the nodes and removes the seeds"
        ));
    }
    console.event(&json!({ "version": 1, "state": "created" }));
    Exit::Done
}

/// The seeds stay after a failure, so that a repeated command waits for the same nodes.
pub fn finish(
    site: &Site<'_>,
    source: &SeedSource<'_>,
    nodes: &[&Node],
    is_bootstrap: bool,
    timeout: Duration,
) -> CliResult {
    let (console, names) = (source.console, BTreeSet::from_iter(nodes.iter().map(|it| it.name.as_str())));
    let observer = Observer::new(Some(source.kubeconfig()?), Some(source.cluster), source.fleet.as_ref());
    let mut expectation = Expectation::up(nodes.iter().map(|it| (it.name.to_string(), None)));
    let mut ending = if is_bootstrap {
        let others = source.cluster.nodes.iter().filter(|it| !names.contains(it.name.as_str()));
        expectation = others.fold(expectation, Expectation::excusing);
        Ending::without_baseline(observer)
    } else {
        Ending::resume(observer, nodes.iter().copied())
    };
    let verdict = ending.watch(&expectation, timeout, print_progress(console, &names));
    print_verdict(console, &verdict);
    if let Some((cause, remedy)) = verdict.error() {
        console.event(&json!({ "version": 1, "state": "stopped", "verdict": verdict }));
        console::warn(format!(
            "{KEPT_SEEDS}. `kindling deploy --scrub` removes those of the nodes that are done"
        ));
        return Err(CliError::new(
            Exit::Failed,
            cause,
            format!("{remedy}. To continue, run `kindling deploy`"),
        ));
    }
    site.remove_seeds(|node, _| names.contains(node))?;
    let kubeconfig =
        source.access.kubeconfig.clone().unwrap_or_else(|| source.access.file.directory().kubeconfig());
    let subject = match nodes {
        [node] => format!("{} is", node.name),
        _ => format!("{} nodes are", nodes.len()),
    };
    console.print(format!("{subject} ready\nnext: kubectl --kubeconfig {} get nodes", kubeconfig.display()));
    console.event(&json!({ "version": 1, "state": "done", "kubeconfig": kubeconfig, "verdict": verdict }));
    Ok(Exit::Done)
}

/// Prints each node's step when it changes and, once all agents are done, what the cluster still lacks.
fn print_progress(
    console: Console,
    names: &BTreeSet<&str>,
) -> impl FnMut(&Observation, &Verdict) -> ControlFlow<()> {
    let (mut steps, mut waiting) = (BTreeMap::new(), None);
    move |observation, verdict| {
        let reports =
            Vec::from_iter(observation.reports.iter().filter(|(name, _)| names.contains(name.as_str())));
        for (node, report) in &reports {
            let message = reports::summary(report);
            if steps.insert(node.to_string(), message.clone()).as_ref() != Some(&message) {
                console.print(format!("{node}: {message}"));
                console.event(&json!({ "version": 1, "state": "running", "node": node, "step": "booting", "message": message }));
            }
        }
        let are_done =
            reports.iter().all(|(_, it)| it.as_ref().is_ok_and(|it| it.agent == Some(State::Done)));
        if let Some(text) = are_done.then(|| verdict.waiting_since(&mut waiting)).flatten() {
            console.print(format!("waiting: {text}"));
        }
        ControlFlow::Continue(())
    }
}

/// Removes the seeds of the `selected` nodes whose agents are done, whatever the cluster's health.
pub fn scrub(site: &Site<'_>, source: &SeedSource<'_>, selected: &[&Node], dry_run: bool) -> CliResult {
    let (console, inventory) = (source.console, site.inventory()?);
    let (mut done, mut unknown, mut left) = (BTreeSet::new(), Vec::new(), Vec::new());
    for node in selected {
        match inventory.owned().find(|(name, _)| *name == node.name.as_str()) {
            Some((_, vm)) if !vm.has_seed => {}
            Some((name, vm)) if vm.is_agent_done() => drop(done.insert(name)),
            Some(_) => unknown.push(*node),
            // A VM that cannot be seen, or is not owned, may have a seed.
            None if matches!(inventory.find(node), Ok(Found::Nothing)) => {}
            None => left.push(node.name.to_string()),
        }
    }
    let reports = source.fleet.as_ref().map(|it| reports::collect(it, &unknown)).unwrap_or_default();
    done.extend(
        successes(&reports).filter(|(_, it)| it.agent == Some(State::Done)).map(|(it, _)| it.name.as_str()),
    );
    left.extend(unknown.iter().map(|it| it.name.to_string()).filter(|it| !done.contains(it.as_str())));
    if dry_run {
        done.iter().for_each(|node| console.print(format!("{node}: would remove the seed")));
        console.print(DRY_RUN);
    } else {
        site.remove_seeds(|node, _| done.contains(node))?;
    }
    if !left.is_empty() {
        return Err(CliError::new(
            Exit::Failed,
            format!("the hypervisor may still store the secrets of {}", short_list(&left)),
            "run `kindling deploy --dry-run` and `kindling node status`, and repeat the command when these nodes are done",
        ));
    }
    console
        .event(&json!({ "version": 1, "state": if dry_run { "ready" } else { "done" }, "scrubbed": done }));
    Ok(Exit::Done)
}
