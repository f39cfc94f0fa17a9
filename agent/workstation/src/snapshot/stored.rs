//! Downloads a snapshot that a node has stored. This works without quorum.

use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::client::node_api::results::size;
use crate::client::node_api::{Fleet, NodeError};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::files;
use host::Host;
use host::linux::Linux;
use model::error::CliError;
use model::node_api::call::{Call, SNAPSHOT_DATA, SNAPSHOT_FILES, SNAPSHOT_KEYS};
use model::node_api::views::StoredSnapshot;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub fn download(fleet: &Fleet, node: &Node, snapshot: &StoredSnapshot, out: &Path) -> Result<(), CliError> {
    // The record comes last, because it marks the directory as complete.
    for file in SNAPSHOT_FILES.into_iter().filter(|file| *file != SNAPSHOT_KEYS || snapshot.has_keys) {
        let (from, path) =
            (fleet.send(node, &Call::Download { snapshot: snapshot.name.clone(), file })?, out.join(file));
        files::create_private_directory(out)?;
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
    Ok(())
}

fn copy(mut from: impl Read, to: &mut impl io::Write) -> io::Result<()> {
    let (mut total, mut reported) = (0, Instant::now());
    while let length @ 1.. = io::copy(&mut from.by_ref().take(1 << 20), to)? {
        total += length;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            console::progress(format!("received {}", size(total)));
            reported = Instant::now();
        }
    }
    Ok(())
}
