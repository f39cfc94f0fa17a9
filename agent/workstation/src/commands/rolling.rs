//! Applies a change to the selected nodes, one at a time.
//!
//! A node that is unreachable from the start is reported and skipped. Any other failure stops the command, because the
//! same change could break the next node too.

use serde_json::Value;

use super::flags::Selector;
use super::output::print_results;
use super::prompt::confirm;
use crate::client::node_api::results::{PerNode, successes};
use crate::client::node_api::{Cause, Fleet, NodeError, Runner, reports};
use crate::lifecycle::shutdown::ROLE_ORDER;
use crate::project::cluster_file::Node;
use model::error::{CliError, CliResult, Exit};
use model::text::output::DRY_RUN;

pub type Work<'a> = &'a dyn Fn(&Runner<'_>, &Node) -> Result<(), NodeError>;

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

fn selected<'f>(fleet: &'f Fleet, selector: &Selector) -> Result<Vec<&'f Node>, CliError> {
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

    pub fn run(&self, fleet: &Fleet, json: bool, work: Work<'_>) -> CliResult {
        Ok(self.run_on(fleet, json, &self.probe(fleet)?, work))
    }

    pub fn run_on(&self, fleet: &Fleet, json: bool, nodes: &[PerNode<'_, ()>], work: Work<'_>) -> Exit {
        Rollout { fleet, json, dry_run: self.dry_run, yes: true }.run(nodes, work)
    }
}

impl Confirmed {
    fn rollout<'f>(&self, fleet: &'f Fleet, json: bool) -> Rollout<'f> {
        Rollout { fleet, json, dry_run: self.change.dry_run, yes: self.yes }
    }

    pub fn run(&self, fleet: &Fleet, json: bool, work: Work<'_>) -> CliResult {
        Ok(self.rollout(fleet, json).run(&probe(fleet, &self.change.selector)?, work))
    }

    /// Like [`Self::run`], for a change that does not need the selected nodes to respond.
    pub fn run_without_nodes(&self, fleet: &Fleet, json: bool, work: Work<'_>) -> CliResult {
        let nodes: Vec<_> =
            selected(fleet, &self.change.selector)?.into_iter().map(|node| (node, Ok(()))).collect();
        Ok(self.rollout(fleet, json).run(&nodes, work))
    }
}

pub struct Rollout<'f> {
    pub fleet: &'f Fleet,
    pub json: bool,
    pub dry_run: bool,
    pub yes: bool,
}

impl Rollout<'_> {
    pub fn run(&self, nodes: &[PerNode<'_, ()>], work: Work<'_>) -> Exit {
        if self.dry_run || !self.yes {
            let plan = self.pass(nodes, true, work);
            let planned = successes(&plan).count();
            if self.dry_run || planned == 0 || planned < successes(nodes).count() {
                return print_results(&plan, self.json, || {
                    if self.dry_run { format!("{DRY_RUN}\n") } else { String::new() }
                });
            }
            if !confirm() {
                return Exit::Usage;
            }
        }
        print_results(&self.pass(nodes, false, work), self.json, String::new)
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
