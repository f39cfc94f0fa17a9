//! Implements `kindling node cancel`.

use clap_complete::ArgValueCompleter;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::client::node_api::{Fleet, NodeError};
use crate::commands::completion;
use crate::console::Console;
use model::error::{CliResult, Exit};
use model::node_api::call::{Call, View};
use model::node_api::views::{NodeStatus, RunningOperation};
use model::text::hidden::shown;
use model::text::output::DRY_RUN;

#[derive(clap::Args)]
pub struct Cancel {
    /// The node that runs the operation
    #[arg(value_name = "NODE", required_unless_present = "node", add = ArgValueCompleter::new(completion::nodes))]
    first: Option<String>,
    /// The operation's ID from `kindling node operations` [default: the node's only running operation]
    #[arg(conflicts_with = "node")]
    id: Option<String>,
    /// The same as NODE
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    /// Find the operation, but do not cancel it
    #[arg(long)]
    dry_run: bool,
}

impl Cancel {
    pub fn run(&self, fleet: &Fleet, json: bool) -> CliResult {
        let mut words = [&self.node, &self.first, &self.id].into_iter().flatten();
        let (node, id) = (fleet.cluster.named(words.next().expect("clap requires a node"))?, words.next());
        let mut running: Vec<RunningOperation> = fleet.get(node, View::Operations)?;
        if running.is_empty() {
            let result = json!({ "version": 1, "dry_run": self.dry_run, "operation": null });
            Console { json }.result(&result, format!("{}: no operation is running", node.name));
            return Ok(Exit::Done);
        }
        running.retain(|it| id.is_none_or(|id| *id == it.id.to_string()));
        let [operation] = &running[..] else {
            let cause = if running.is_empty() {
                "no such operation is running"
            } else {
                "several operations are running"
            };
            return Err(
                NodeError::failed(node, cause, "choose an ID from `kindling node operations NODE`").into()
            );
        };
        if !self.dry_run {
            fleet.call_with_retries::<IgnoredAny>(node, &Call::Cancel(operation.id.clone()))?;
        }
        let what =
            shown(&format!("operation {} of {}: {}", operation.id, operation.operator, operation.operation));
        if json {
            println!("{:#}", json!({ "version": 1, "dry_run": self.dry_run, "operation": operation }));
        } else if self.dry_run {
            println!("{}: would cancel {what}\n{DRY_RUN}", node.name);
        } else {
            println!("{}: cancelled {what}", node.name);
            if operation.operation == "restore"
                || fleet.get::<NodeStatus>(node, View::Status).is_ok_and(|it| it.fenced)
            {
                println!(
                    "next: restore another snapshot, or return to the previous data with `kindling restore --undo`"
                );
            }
        }
        Ok(Exit::Done)
    }
}
