//! Implements `kindling snapshot fetch --from`.

use crate::client::node_api::Fleet;
use crate::client::node_api::results::size;
use crate::commands::completion;
use crate::snapshot::stored::Download;
use clap_complete::ArgValueCompleter;
use model::error::{CliResult, Exit};
use model::text::output::DRY_RUN;
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct StoredFlags {
    /// The node that has the snapshot
    #[arg(add = ArgValueCompleter::new(completion::nodes))]
    pub(super) node: String,
    /// A name from `kindling node snapshots`, or latest
    pub(super) snapshot: String,
    /// The directory to create
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) out: PathBuf,
    /// Find the snapshot, but download nothing
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl StoredFlags {
    pub fn run(&self, fleet: &Fleet, json: bool) -> CliResult {
        let node = fleet.cluster.named(&self.node)?;
        let snapshot = fleet.find_snapshot(node, &self.snapshot)?;
        let download = Download { fleet, node, snapshot: &snapshot, out: &self.out };
        let missing = download.missing_files()?;
        if !self.dry_run {
            download.run(&missing)?;
        }
        let what = format!("snapshot {} ({}) to {}", snapshot.name, size(snapshot.bytes), self.out.display());
        if json {
            println!(
                "{:#}",
                json!({ "version": 1, "dry_run": self.dry_run, "path": self.out.to_string_lossy(), "snapshot": snapshot })
            );
        } else if self.dry_run {
            println!("would download {what}\n{DRY_RUN}");
        } else {
            println!("downloaded {what}; it contains all of the cluster's Secrets");
        }
        Ok(Exit::Done)
    }
}
