//! Implements `kindling node fetch-snapshot`, which copies a stored snapshot to the workstation.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap_complete::ArgValueCompleter;
use serde_json::json;

use crate::cluster_file::Node;
use crate::files;
use crate::help::shell;
use crate::remote::results::size;
use crate::remote::{Fleet, NodeError};
use host::Host;
use host::linux::Linux;
use model::error::{CliResult, Exit};
use model::node_api::call::{Call, SNAPSHOT_DATA, SNAPSHOT_FILES, SNAPSHOT_KEYS, View};
use model::node_api::views::StoredSnapshot;
use model::text::output::DRY_RUN;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Fetch {
    /// The node that has the snapshot
    #[arg(add = ArgValueCompleter::new(shell::nodes))]
    node: String,
    /// A name from `kindling node snapshots`, or latest
    snapshot: String,
    /// The directory to create
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// Find the snapshot, but download nothing
    #[arg(long)]
    dry_run: bool,
}

/// Finds a node's snapshot by its name. `latest` selects the newest one.
pub fn find_snapshot(fleet: &Fleet, node: &Node, name: &str) -> Result<StoredSnapshot, NodeError> {
    let list: Vec<StoredSnapshot> = fleet.get(node, View::Snapshots)?;
    let found = list.into_iter().rfind(|it| name == "latest" || it.name == name);
    found.ok_or_else(|| {
        NodeError::failed(
            node,
            format!("this node has no snapshot {name}"),
            "choose one from `kindling node snapshots`",
        )
    })
}

impl Fetch {
    pub fn run(&self, fleet: &Fleet, json: bool) -> CliResult {
        let node = fleet.cluster.named(&self.node)?;
        let snapshot = find_snapshot(fleet, node, &self.snapshot)?;
        // The record comes last, because it marks the directory as complete.
        for file in SNAPSHOT_FILES
            .into_iter()
            .filter(|file| !self.dry_run && (*file != SNAPSHOT_KEYS || snapshot.has_keys))
        {
            let (from, path) = (
                fleet.send(node, &Call::Download { snapshot: snapshot.name.clone(), file })?,
                self.out.join(file),
            );
            files::make_private_folder(&self.out)?;
            files::write_new_by(&path, 0o600, "pass another directory with --out", |to| copy(from, to))?;
            if file == SNAPSHOT_DATA && !Linux::default().has_valid_checksum(&path).unwrap_or(false) {
                return Err(NodeError::failed(
                    node,
                    format!("{} does not match its checksum", path.display()),
                    "delete it, and fetch another snapshot",
                )
                .into());
            }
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

fn copy(mut from: impl Read, to: &mut impl io::Write) -> io::Result<()> {
    let (mut total, mut reported) = (0, Instant::now());
    while let length @ 1.. = io::copy(&mut from.by_ref().take(1 << 20), to)? {
        total += length;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("received {}", size(total));
            reported = Instant::now();
        }
    }
    Ok(())
}
