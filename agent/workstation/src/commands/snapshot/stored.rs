//! Implements `kindling snapshot fetch --from`.

use crate::client::node_api::Fleet;
use crate::client::node_api::results::size;
use crate::snapshot::stored::Download;
use model::error::{CliResult, Exit};
use model::text::output::DRY_RUN;
use serde_json::json;
use std::path::PathBuf;

pub struct StoredSnapshot {
    pub node: String,
    /// A name from `kindling snapshot list`, or `latest`.
    pub snapshot: String,
    /// The directory to create.
    pub out: PathBuf,
    pub dry_run: bool,
}

impl StoredSnapshot {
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
