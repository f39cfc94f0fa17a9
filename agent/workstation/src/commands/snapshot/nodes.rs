//! Implements `kindling snapshot now` and `list`. Both use the node API if it responds, and otherwise the Kubernetes API.

use clap_complete::ArgValueCompleter;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::annotations::{self, Newest};
use crate::client::node_api::Fleet;
use crate::client::node_api::results::{PerNode, row, successes};
use crate::commands::completion;
use crate::commands::flags::{ClusterAccess, CredentialFlag};
use crate::commands::node::inspect::SNAPSHOTS;
use crate::commands::output::print_results;
use crate::commands::rolling::Rollout;
use crate::console::{self, Console, print_json};
use crate::project::cluster_file::Node;
use crate::snapshot::live::members;
use model::error::{CliError, CliResult, Exit};
use model::node_api::call::{REPLACED_SUFFIX, View};
use model::node_api::operation::Operation;
use model::node_api::views::StoredSnapshot;
use model::text::table;

#[derive(clap::Args)]
pub struct Nodes {
    #[command(flatten)]
    pub access: ClusterAccess,
    #[command(flatten)]
    credential: CredentialFlag,
    /// Only this node; may be repeated [default: all nodes that run an etcd member]
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCompleter::new(completion::nodes))]
    node: Vec<String>,
}

impl Nodes {
    /// Whether a flag on the command line requires the node API.
    pub fn needs_node_api(&self) -> bool {
        !self.node.is_empty() || self.credential.is_given()
    }

    fn fleet(&self) -> Result<Option<Fleet>, CliError> {
        let is_default = self.access.kubeconfig.is_none() && self.credential.is_available(&self.access.file);
        (self.needs_node_api() || is_default).then(|| self.credential.connect(&self.access.file)).transpose()
    }

    /// Returns `None` if the command must use the Kubernetes API instead.
    fn query<'f, T>(&self, fleet: &'f Fleet, view: View) -> Result<Option<Vec<PerNode<'f, T>>>, CliError>
    where
        T: serde::de::DeserializeOwned + Send + Sync,
    {
        let nodes: Vec<&Node> = members(&fleet.cluster, &self.node)?;
        let results = fleet.each(&nodes, |node| fleet.get(node, view));
        let is_external = nodes.iter().all(|node| !node.role.runs_kubelet());
        Ok((self.needs_node_api() || is_external || successes(&results).next().is_some()).then_some(results))
    }

    pub fn now(&self, dry_run: bool, json: bool) -> CliResult {
        if let Some(fleet) = &self.fleet()?
            && let Some(results) = self.query::<IgnoredAny>(fleet, View::Status)?
        {
            let mut nodes =
                Vec::from_iter(results.into_iter().map(|(node, result)| (node, result.map(drop))));
            // Each member has all data, so a member that is down does not make the command fail.
            if successes(&nodes).next().is_some() {
                nodes.retain(|(_, result)| result.as_ref().inspect_err(|error| console::warn(error)).is_ok());
            }
            let rollout = Rollout { fleet, json, dry_run, yes: true };
            return Ok(rollout.run(&nodes, &|runner, node| {
                runner.run(node, Operation::TakeSnapshot)?;
                let stored: Vec<StoredSnapshot> =
                    if json && !dry_run { fleet.get(node, View::Snapshots)? } else { Vec::new() };
                // The name of a copy in `[snapshots] folder` starts with a node's name and a slash.
                runner.attach("snapshot", &stored.iter().rfind(|it| !it.name.contains('/')));
                Ok(())
            }));
        }
        annotations::now(&self.access, dry_run, json)
    }

    pub fn list(&self, json: bool) -> CliResult {
        if let Some(fleet) = &self.fleet()?
            && let Some(results) = self.query(fleet, View::Snapshots)?
        {
            return Ok(self.list_stored(fleet, &results, json));
        }
        let all = annotations::newest(&self.access)?;
        let mut rows = vec![row(["CONTROL PLANE", "LATEST SNAPSHOT", "LATEST IN BUCKET"])];
        rows.extend(all.iter().map(|it| {
            row([&it.node, it.taken.as_deref().unwrap_or("-"), it.copied.as_deref().unwrap_or("-")])
        }));
        Console { json }.result(&all, table(rows, 9).trim_end());
        Ok(Exit::Done)
    }

    fn list_stored(&self, fleet: &Fleet, results: &[PerNode<'_, Vec<Value>>], json: bool) -> Exit {
        // Only the Nodes record the uploads, and the snapshots of a node that is down.
        let is_complete = fleet.cluster.snapshots.s3.is_none() && results.iter().all(|(_, it)| it.is_ok());
        let has_nodes = fleet.cluster.etcd_role().runs_kubelet();
        let recorded = (has_nodes && !is_complete).then(|| annotations::newest(&self.access).ok()).flatten();
        let record = |node: &Node| recorded.iter().flatten().find(|it| it.node == node.name.as_str());
        if json {
            let is_replaced =
                |it: &Value| it["name"].as_str().is_some_and(|it| it.ends_with(REPLACED_SUFFIX));
            let entry = |(node, result): &PerNode<'_, Vec<Value>>| {
                let (stored, record): (_, Option<&Newest>) = (result.as_ref().ok(), record(node));
                let taken = stored
                    .and_then(|it| it.iter().rfind(|it| !is_replaced(it))?["taken"].as_str())
                    .or(record.and_then(|it| it.taken.as_deref()));
                json!({ "node": node.name, "taken": taken, "copied": record.and_then(|it| it.copied.as_ref()), "snapshots": stored, "error": result.as_ref().err() })
            };
            print_json(&Vec::from_iter(results.iter().map(entry)));
        } else {
            let copies = results.iter().filter_map(|(node, _)| {
                Some(format!(
                    "{}: the latest snapshot in the bucket is from {}\n",
                    node.name,
                    record(node)?.copied.as_ref()?
                ))
            });
            print_results(results, false, || SNAPSHOTS.render(results) + &String::from_iter(copies));
        }
        if successes(results).next().is_some() { Exit::Done } else { Exit::Failed }
    }
}
