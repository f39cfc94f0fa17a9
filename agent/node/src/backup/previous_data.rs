//! Finds the etcd data from before the last restore, and turns it into a snapshot for `kindling restore --undo`.

use std::fs::File;
use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::encryption::KeyPlan;
use super::fence::{self, Fence};
use crate::system::snapshots::take::Snapshotter;
use host::api::objects::Time;
use host::error::StepError;
use host::etcd_database::Database;
use host::{Host, exists};
use model::node_api::views::PreviousData;
use model::paths::{ETCD_BEFORE, ETCD_BEFORE_REJOIN, ETCD_MEMBER, REJOINING};
use model::role::NodeSpec;
use model::role::types::Timestamp;

/// The database file in the directory of an etcd member.
const DATABASE: &str = "snap/db";

/// A member that a restore has fenced still has its data in place.
fn find(host: &dyn Host) -> Result<Option<PathBuf>, StepError> {
    let is_in_place = fence::read(host)? == Some(Fence::Restore) && !exists(host, REJOINING)?;
    for (directory, counts) in [(ETCD_MEMBER, is_in_place), (ETCD_BEFORE, !exists(host, ETCD_BEFORE_REJOIN)?)]
    {
        let path = Path::new(directory).join(DATABASE);
        if counts && exists(host, &path)? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn require(host: &dyn Host) -> Result<PathBuf, StepError> {
    find(host)?.ok_or_else(|| {
        StepError::permanent("this node has no etcd data from before a restore", "restore a snapshot instead")
    })
}

fn last_write(path: &Path) -> Result<OffsetDateTime, StepError> {
    let modified = path
        .metadata()
        .and_then(|it| it.modified())
        .map_err(|error| StepError::file("read", path, &error))?;
    Ok(OffsetDateTime::from(modified).replace_nanosecond(0).expect("0 is a valid nanosecond value"))
}

pub fn describe(host: &dyn Host) -> Result<Option<PreviousData>, StepError> {
    let Some(path) = find(host)? else { return Ok(None) };
    let revision = File::open(&path).and_then(Database::open).and_then(Database::revision);
    let (revision, written) =
        (revision.map_err(|error| StepError::file("read", &path, &error))?, last_write(&path)?);
    Ok(Some(PreviousData {
        revision,
        written: Time(written).to_string(),
        snapshot: Timestamp(written).in_a_name(),
    }))
}

/// Checks that every live value decrypts, and describes the result.
pub fn verify(host: &dyn Host, spec: &NodeSpec) -> Result<String, StepError> {
    Ok(KeyPlan::new(host, spec, &require(host)?, None)?.summary)
}

pub fn save(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let path = require(host)?;
    let bytes = path.metadata().map_err(|error| StepError::file("read", &path, &error))?.len();
    Snapshotter { host, spec }.import(&path, bytes, last_write(&path)?)
}
