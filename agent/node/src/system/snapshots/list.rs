//! Lists the etcd snapshots on this node. Each snapshot is a directory, which has a temporary name until the snapshot
//! is complete.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use host::api::objects::Time;
use host::error::StepError;
use host::{Host, exists, read_text};
use model::node_api::call::{SNAPSHOT_DATA, SNAPSHOT_KEYS, SNAPSHOT_RECORD, SNAPSHOT_SEALED_KEYS};
use model::paths::{REPLACED, SNAPSHOT_BEGUN, SNAPSHOTS};

/// The format version of the snapshot metadata ([`Metadata`]).
pub const VERSION: u32 = 1;

/// The etcd database file in a snapshot directory.
pub const DATA: &str = SNAPSHOT_DATA;
/// The file in a snapshot directory that holds the API server's encryption configuration. The encryption keys in this
/// file are needed to decrypt the data in the snapshot.
pub const KEYS: &str = SNAPSHOT_KEYS;
/// The encrypted form of [`KEYS`], which replaces that file in a copy off the node.
pub const SEALED_KEYS: &str = SNAPSHOT_SEALED_KEYS;
pub const RECORD: &str = SNAPSHOT_RECORD;
/// A marker file in a snapshot directory. It exists if the snapshot has been copied off this node.
pub const COPIED: &str = "copied";

/// A marker file in the directory of the snapshot that was taken before the last upgrade.
pub const PINNED: &str = "pre-upgrade";

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    pub version: u32,
    pub cluster: String,
    /// The node whose etcd member the snapshot was taken from.
    pub node: String,
    pub taken: Time,
    pub kubernetes: String,
    pub etcd: String,
    /// The latest etcd revision in the snapshot.
    pub revision: u64,
    pub keys: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Snapshot {
    #[serde(rename = "folder")]
    pub directory: PathBuf,
    /// Whether this snapshot was taken before the last upgrade, and is therefore kept until the next upgrade.
    pub pre_upgrade: bool,
    /// Whether this is the data that a restore or a rejoin has replaced.
    pub replaced: bool,
    #[serde(flatten)]
    pub record: Metadata,
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Metadata { cluster, node, taken, etcd, revision, .. } = &self.record;
        let data = self.directory.join(DATA);
        write!(
            f,
            "{}: cluster {cluster}, taken at {taken}, revision {revision}, etcd version {etcd}, from node {node}",
            data.display()
        )
    }
}

/// Returns the snapshots that this node has taken, oldest first. Directories without a valid metadata file are skipped.
pub fn all(host: &dyn Host) -> Result<Vec<Snapshot>, StepError> {
    all_in(host, Path::new(SNAPSHOTS))
}

/// Returns the etcd snapshots in `directory`, oldest first. Subdirectories without a valid metadata file are skipped.
pub fn all_in(host: &dyn Host, directory: &Path) -> Result<Vec<Snapshot>, StepError> {
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let mut all = Vec::new();
    let is_done = |folder: &PathBuf| folder != Path::new(SNAPSHOT_BEGUN);
    for folder in names.iter().map(|name| directory.join(name)).filter(is_done) {
        if let Some(record) = record(host, &folder)? {
            let (pre_upgrade, replaced) = (exists(host, folder.join(PINNED))?, folder.starts_with(REPLACED));
            all.push(Snapshot { directory: folder, pre_upgrade, replaced, record });
        }
    }
    all.sort_by_key(|snapshot| snapshot.record.taken);
    Ok(all)
}

/// Reads the metadata file in a snapshot directory. Returns `None` if the file is missing, is invalid or has an
/// unsupported format version.
pub fn record(host: &dyn Host, folder: &Path) -> Result<Option<Metadata>, StepError> {
    let text = read_text(host, folder.join(RECORD))?;
    Ok(text
        .and_then(|text| serde_json::from_str(&text).ok())
        .filter(|record: &Metadata| record.version == VERSION))
}
