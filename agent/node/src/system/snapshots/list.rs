//! The snapshots on this machine: a folder each, which gets its name when all is in it.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use host::api::objects::Time;
use host::error::StepError;
use host::{Host, read_text};
use model::paths::{SNAPSHOT_BEGUN, SNAPSHOTS};

/// The version of [`Record`]'s format.
pub const VERSION: u32 = 1;

/// etcd's data, in the folder of a snapshot.
pub const DATA: &str = "etcd.db";
/// The keys by which API servers encrypt what is in it.
pub const KEYS: &str = "encryption.yaml";
pub const RECORD: &str = "record.json";
/// A mark that the snapshot is copied off this machine.
pub const COPIED: &str = "copied";

/// What is known of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub version: u32,
    pub cluster: String,
    /// The machine whose member made it.
    pub node: String,
    pub taken: Time,
    pub kubernetes: String,
    pub etcd: String,
    /// The number of the newest change that is in it.
    pub revision: u64,
    pub keys: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Snapshot {
    pub folder: PathBuf,
    #[serde(flatten)]
    pub record: Record,
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { cluster, node, taken, etcd, revision, .. } = &self.record;
        let data = self.folder.join(DATA);
        write!(f, "{}: {cluster} at {taken}, revision {revision}, by etcd {etcd} on {node}", data.display())
    }
}

/// The snapshots on this machine, the newest last. What has no record is none.
pub fn all(host: &dyn Host) -> Result<Vec<Snapshot>, StepError> {
    all_in(host, Path::new(SNAPSHOTS))
}

/// The same of any folder.
pub fn all_in(host: &dyn Host, folder: &Path) -> Result<Vec<Snapshot>, StepError> {
    let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
    let mut all = Vec::new();
    let is_done = |folder: &PathBuf| folder != Path::new(SNAPSHOT_BEGUN);
    for folder in names.iter().map(|name| folder.join(name)).filter(is_done) {
        all.extend(record(host, &folder)?.map(|record| Snapshot { folder, record }));
    }
    all.sort_by_key(|snapshot| snapshot.record.taken);
    Ok(all)
}

/// The record in the folder of a snapshot.
pub fn record(host: &dyn Host, folder: &Path) -> Result<Option<Record>, StepError> {
    let text = read_text(host, folder.join(RECORD))?;
    Ok(text
        .and_then(|text| serde_json::from_str(&text).ok())
        .filter(|record: &Record| record.version == VERSION))
}
