//! Implements `kindling version`.

use serde_json::json;

use super::flags::{Context, FleetAccess};
use super::output::print_results;
use crate::client::node_api::NodeError;
use crate::client::node_api::results::{entry, row, successes};
use crate::console::{self, print_json};
use model::error::{CliResult, Exit};
use model::node_api::call::View;
use model::node_api::views::NodeStatus;
use model::role::{NEWEST_MINOR, OLDEST_KUBERNETES};
use model::text::table;

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    access: FleetAccess,
    /// Print only the version of this binary; contact no node
    #[arg(long)]
    client: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Options {
    pub fn run(&self, cx: &Context) -> CliResult {
        let command = (cx.command_line)();
        let version = command.get_version().unwrap_or_default();
        let [oldest, newest] = [OLDEST_KUBERNETES.minor, NEWEST_MINOR].map(|minor| format!("1.{minor}"));
        if !self.json {
            println!("kindling {version}\nsupports Kubernetes {oldest} to {newest}");
        }
        let has_cluster = !self.client && (self.access.is_given() || self.access.is_available());
        let fleet = has_cluster.then(|| self.access.connect()).transpose()?;
        let images = Vec::from_iter(fleet.iter().flat_map(|fleet| {
            fleet.each(&fleet.all(), |node| {
                fleet.get(node, View::Status).map(|it: NodeStatus| json!({ "image": it.image }))
            })
        }));
        // The binary's version is the whole answer in the directory of a cluster that is not running.
        let is_off = !self.access.is_given()
            && images.iter().all(|(_, it)| it.as_ref().is_err_and(NodeError::is_unreachable));
        if self.json {
            let nodes = Vec::from_iter(images.iter().map(entry));
            print_json(
                &json!({ "version": 1, "kindling": version, "kubernetes": { "oldest": oldest, "newest": newest }, "nodes": nodes }),
            );
            return Ok(if is_off || successes(&images).count() == images.len() {
                Exit::Done
            } else {
                Exit::Failed
            });
        }
        if is_off && has_cluster {
            console::note("no node responds, so the versions of their images are unknown");
            return Ok(Exit::Done);
        }
        let mut rows = vec![row(["NODE", "IMAGE"])];
        rows.extend(
            successes(&images)
                .map(|(node, it)| row([node.name.as_str(), it["image"].as_str().unwrap_or("-")])),
        );
        Ok(print_results(&images, false, || {
            if rows.len() > 1 { format!("\n{}", table(rows, usize::MAX)) } else { String::new() }
        }))
    }
}
