//! Downloads a snapshot that a node has stored. This works without quorum.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::client::node_api::results::size;
use crate::client::node_api::{Fleet, NodeError};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::files::{self, FileError};
use host::Host;
use host::linux::Linux;
use model::error::CliError;
use model::node_api::call::{Call, SNAPSHOT_DATA, SNAPSHOT_FILES, SNAPSHOT_KEYS, SNAPSHOT_SEALED_KEYS};
use model::node_api::operator::Access;
use model::node_api::views::StoredSnapshot;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// This covers the small files. A database starts with its meta pages, which identify its last transaction.
const COMPARED_BYTES: u64 = 1 << 20;
const EXISTS_REMEDY: &str =
    "the file does not belong to this snapshot: specify another directory, or remove the existing one";

pub struct Download<'a> {
    pub fleet: &'a Fleet,
    pub node: &'a Node,
    pub snapshot: &'a StoredSnapshot,
    pub out: &'a Path,
}

impl Download<'_> {
    /// Returns the files that an interrupted download has not written yet. Fails if `out` has a file of another snapshot.
    pub fn missing_files(&self) -> Result<Vec<&'static str>, CliError> {
        let has_keys = self.snapshot.has_keys && self.fleet.operator.role != Access::Backup;
        let is_stored = |file: &&str| match *file {
            SNAPSHOT_KEYS => has_keys,
            SNAPSHOT_SEALED_KEYS => self.snapshot.has_sealed_keys && !has_keys,
            _ => true,
        };
        let mut missing = Vec::new();
        // The record comes last, because it marks the directory as complete.
        for file in SNAPSHOT_FILES.into_iter().filter(is_stored) {
            let path = self.out.join(file);
            if path.symlink_metadata().is_err() {
                missing.push(file);
            } else if !self.has_downloaded(file)? {
                return Err(FileError::Exists { path, remedy: EXISTS_REMEDY.into() }.into());
            }
        }
        Ok(missing)
    }

    pub fn run(&self, missing: &[&'static str]) -> Result<(), CliError> {
        for file in missing {
            let (from, path) = (self.open(file)?, self.out.join(file));
            files::create_private_directory(self.out)?;
            files::write_new_by(&path, 0o600, EXISTS_REMEDY, |to| copy(from, to))?;
            if !self.is_intact(file) {
                let cause = format!("{} does not match its checksum", path.display());
                return Err(
                    NodeError::failed(self.node, cause, "delete it, and fetch another snapshot").into()
                );
            }
        }
        Ok(())
    }

    fn open(&self, file: &'static str) -> Result<impl Read + use<>, NodeError> {
        self.fleet.send(self.node, &Call::Download { snapshot: self.snapshot.name.clone(), file })
    }

    fn is_intact(&self, file: &str) -> bool {
        file != SNAPSHOT_DATA || Linux::default().has_valid_checksum(&self.out.join(file)).unwrap_or(false)
    }

    fn has_downloaded(&self, file: &'static str) -> Result<bool, NodeError> {
        let stored = start_of(self.open(file)?).map_err(|error| {
            NodeError::failed(self.node, format!("cannot download {file}: {error}"), "repeat the command")
        })?;
        let path = self.out.join(file);
        let local = path.is_file().then(|| File::open(&path).and_then(start_of).ok()).flatten();
        Ok(local == Some(stored) && self.is_intact(file))
    }
}

fn start_of(file: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(COMPARED_BYTES).read_to_end(&mut bytes).map(|_| bytes)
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
