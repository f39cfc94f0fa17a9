//! Applies a change to the selected nodes, one at a time.
//!
//! A node that is unreachable from the start is reported and skipped. Any other failure stops the command, because the
//! same change could break the next node too.

use std::cell::RefCell;
use std::time::Duration;

use serde_json::Value;

use super::flags::Selector;
use super::output::{print_results, print_results_with};
use super::prompt::confirm;
use crate::client::node_api::results::{PerNode, successes};
use crate::client::node_api::{Cause, Fleet, NodeError, Runner, reports};
use crate::health::Observer;
use crate::health::done::{Ending, Expectation};
use crate::lifecycle::shutdown::ROLE_ORDER;
use crate::project::cluster_file::Node;
use model::error::{CliError, CliResult, Exit};
use model::text::output::DRY_RUN;

pub type Work<'a> = &'a dyn Fn(&Runner<'_>, &Node) -> Result<(), NodeError>;
/// Changes a node, and returns the evidence that the change must produce.
pub type Step<'a> = &'a dyn Fn(&Runner<'_>, &Node) -> Result<Expectation, NodeError>;

/// How a change ends.
pub struct Goal<'f> {
    observer: Observer<'f>,
    timeout: Duration,
    is_stepwise: bool,
}

impl<'f> Goal<'f> {
    /// Each node's change must be done before the next one starts.
    pub fn stepwise(observer: Observer<'f>, timeout: Duration) -> Self {
        Self { observer, timeout, is_stepwise: true }
    }

    /// For a repair after which a node may need the other nodes' repair too.
    pub fn together(observer: Observer<'f>, timeout: Duration) -> Self {
        Self { observer, timeout, is_stepwise: false }
    }
}

#[derive(clap::Args)]
pub struct Change {
    #[command(flatten)]
    pub selector: Selector,
    /// Run the checks and print the steps; change nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// A change that needs confirmation.
#[derive(clap::Args)]
pub struct Confirmed {
    #[command(flatten)]
    pub change: Change,
    /// Do not prompt for confirmation
    #[arg(long)]
    pub yes: bool,
}

pub fn selected<'f>(fleet: &'f Fleet, selector: &Selector) -> Result<Vec<&'f Node>, CliError> {
    if !selector.is_given() {
        return Err(CliError::new(Exit::Usage, "no node is selected", "pass node names, --role or --all"));
    }
    let mut nodes = selector.select(&fleet.cluster)?;
    nodes.sort_by_key(|node| ROLE_ORDER.iter().position(|role| *role == node.role));
    Ok(nodes)
}

/// Returns the selected nodes in the order of the change, each with its error if it does not respond.
pub fn probe<'f>(fleet: &'f Fleet, selector: &Selector) -> Result<Vec<PerNode<'f, ()>>, CliError> {
    Ok(reports::collect(fleet, &selected(fleet, selector)?)
        .into_iter()
        .map(|(node, status)| (node, status.map(drop)))
        .collect())
}

impl Change {
    pub fn probe<'f>(&self, fleet: &'f Fleet) -> Result<Vec<PerNode<'f, ()>>, CliError> {
        probe(fleet, &self.selector)
    }

    pub fn rollout<'f>(&self, fleet: &'f Fleet, json: bool) -> Rollout<'f> {
        Rollout { fleet, json, dry_run: self.dry_run, yes: true }
    }

    pub fn run(&self, fleet: &Fleet, json: bool, work: Work<'_>) -> CliResult {
        Ok(self.rollout(fleet, json).run(&self.probe(fleet)?, work))
    }

    pub fn run_to(&self, goal: Goal<'_>, fleet: &Fleet, json: bool, step: Step<'_>) -> CliResult {
        Ok(self.rollout(fleet, json).run_to(goal, &self.probe(fleet)?, step))
    }
}

impl Confirmed {
    pub fn rollout<'f>(&self, fleet: &'f Fleet, json: bool) -> Rollout<'f> {
        Rollout { yes: self.yes, ..self.change.rollout(fleet, json) }
    }

    pub fn run(&self, fleet: &Fleet, json: bool, work: Work<'_>) -> CliResult {
        Ok(self.rollout(fleet, json).run(&self.change.probe(fleet)?, work))
    }

    pub fn run_to(&self, goal: Goal<'_>, fleet: &Fleet, json: bool, step: Step<'_>) -> CliResult {
        Ok(self.rollout(fleet, json).run_to(goal, &self.change.probe(fleet)?, step))
    }
}

pub struct Rollout<'f> {
    pub fleet: &'f Fleet,
    pub json: bool,
    pub dry_run: bool,
    pub yes: bool,
}

impl Rollout<'_> {
    /// Runs a change that needs no verdict, such as a snapshot or a node's removal.
    pub fn run(&self, nodes: &[PerNode<'_, ()>], work: Work<'_>) -> Exit {
        self.review(nodes, work)
            .unwrap_or_else(|| print_results(&self.pass(nodes, false, work), self.json, String::new))
    }

    /// Runs a change, and waits for its verdict. A verdict that is not done is the error of the last node that was changed.
    pub fn run_to(&self, goal: Goal<'_>, nodes: &[PerNode<'_, ()>], step: Step<'_>) -> Exit {
        let work: Work<'_> = &|runner, node| step(runner, node).map(drop);
        let Some((last, ())) = successes(nodes).last() else { return self.run(nodes, work) };
        if let Some(exit) = self.review(nodes, work) {
            return exit;
        }
        let Goal { observer, timeout, is_stepwise } = goal;
        let state = RefCell::new((Ending::begin(observer), Expectation::default(), None));
        let results = self.pass(nodes, false, &|runner, node| {
            let (ending, all, result) = &mut *state.borrow_mut();
            let (own, progress) = (step(runner, node)?, |text: &str| runner.print(text));
            *all = std::mem::take(all).and(own.clone());
            let is_last = node.name == last.name;
            let verdict = match (is_last, is_stepwise) {
                (true, _) => ending.wait(all, timeout, progress),
                (false, true) => ending.wait_for_step(&own, timeout, progress),
                (false, false) => return Ok(()),
            };
            let error = verdict.error();
            *result = (is_last || error.is_some()).then_some(verdict);
            error.map_or(Ok(()), |(cause, remedy)| {
                let cause = cause.strip_prefix(&format!("{}: ", node.name)).unwrap_or(&cause);
                Err(NodeError::failed(node, cause, remedy))
            })
        });
        let (.., verdict) = state.into_inner();
        print_results_with(&results, verdict.as_ref(), self.json, String::new)
    }

    /// Prints the steps of a dry run or of an unconfirmed change. Returns the exit code if the command ends here.
    fn review(&self, nodes: &[PerNode<'_, ()>], work: Work<'_>) -> Option<Exit> {
        if self.yes && !self.dry_run {
            return None;
        }
        let plan = self.pass(nodes, true, work);
        let planned = successes(&plan).count();
        if self.dry_run || planned == 0 || planned < successes(nodes).count() {
            return Some(print_results(&plan, self.json, || {
                if self.dry_run { format!("{DRY_RUN}\n") } else { String::new() }
            }));
        }
        (!confirm()).then_some(Exit::Usage)
    }

    fn pass<'n>(&self, nodes: &[PerNode<'n, ()>], dry_run: bool, work: Work<'_>) -> Vec<PerNode<'n, Value>> {
        let (runner, mut has_failed) = (Runner::new(self.fleet, dry_run, self.json), false);
        let mut change = |node: &Node| {
            if has_failed {
                return Err(NodeError::new(
                    node,
                    Cause::Skipped,
                    "skipped after an earlier failure",
                    "fix that failure, then repeat the command for the remaining nodes",
                ));
            }
            let (result, details) = (work(&runner, node), runner.take_result());
            has_failed = result.is_err() && !dry_run;
            result.map(|()| details)
        };
        nodes.iter().map(|(node, probe)| (*node, probe.clone().and_then(|()| change(node)))).collect()
    }
}
