//! Finds the etcd data from before the last restore, and turns it into a snapshot for `kindling restore --undo`.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::encryption::KeyPlan;
use super::fence::{self, Fence};
use crate::system::files;
use crate::system::snapshots::replaced::{self, DATABASE, Replaced};
use crate::system::snapshots::take::Snapshotter;
use host::api::objects::Time;
use host::error::StepError;
use host::etcd_database::Database;
use host::{Host, exists};
use model::node_api::views::PreviousData;
use model::paths::{ETCD_BEFORE, ETCD_BEFORE_REJOIN, ETCD_MEMBER, REJOINING};
use model::role::NodeSpec;
use model::role::types::Timestamp;
use model::text::output::short_list;

enum Location {
    /// The database file in a member's directory.
    Member(PathBuf),
    Replaced(Replaced),
}

impl Location {
    fn database(&self, host: &dyn Host) -> Result<PathBuf, StepError> {
        match self {
            Self::Member(path) => Ok(path.clone()),
            Self::Replaced(replaced) => replaced.database(host),
        }
    }
}

/// A member that a restore has fenced still has its data in place.
fn find(host: &dyn Host) -> Result<Option<Location>, StepError> {
    let is_in_place = fence::read(host)? == Some(Fence::Restore) && !exists(host, REJOINING)?;
    for (directory, counts) in [(ETCD_MEMBER, is_in_place), (ETCD_BEFORE, !exists(host, ETCD_BEFORE_REJOIN)?)]
    {
        let path = Path::new(directory).join(DATABASE);
        if counts && exists(host, &path)? {
            return Ok(Some(Location::Member(path)));
        }
    }
    Ok(replaced::undo_target(host)?.map(Location::Replaced))
}

fn require(host: &dyn Host) -> Result<Location, StepError> {
    find(host)?.ok_or_else(|| {
        StepError::permanent("this node has no etcd data from before a restore", "restore a snapshot instead")
    })
}

pub fn describe(host: &dyn Host) -> Result<Option<PreviousData>, StepError> {
    let Some(location) = find(host)? else { return Ok(None) };
    let (written, snapshot) = match &location {
        Location::Member(path) => files::modified(host, path).map(|it| (it, Timestamp(it).in_a_name()))?,
        Location::Replaced(replaced) => {
            // The undo must choose another member's copy.
            if let Some(damage) = replaced.damage(host) {
                return Err(StepError::permanent(
                    format!("the snapshot {} is damaged: {damage}", replaced.name()),
                    "restore another snapshot from `kindling snapshot list`",
                ));
            }
            (replaced.written, replaced.name())
        }
    };
    let path = location.database(host)?;
    let revision = File::open(&path).and_then(Database::open).and_then(Database::revision);
    let revision = revision.map_err(|error| StepError::file("read", &path, &error))?;
    Ok(Some(PreviousData { revision, written: Time(written).to_string(), snapshot }))
}

/// Names the snapshots of replaced data other than `except`, newest first. An operator may not know of them, because a
/// node finishes a restore whose command was interrupted.
pub fn describe_kept(
    host: &dyn Host,
    spec: &NodeSpec,
    except: Option<Replaced>,
) -> Result<Option<String>, StepError> {
    let kept = replaced::all(host)?.into_iter().rev().filter(|it| Some(*it) != except);
    let names = Vec::from_iter(kept.map(|it| format!("{}:{}", spec.name, it.name())));
    Ok((!names.is_empty()).then(|| {
        format!("the data that earlier restores or rejoins have replaced stays in {}", short_list(&names))
    }))
}

/// Checks that every live value decrypts, and describes the result.
pub fn verify(host: &dyn Host, spec: &NodeSpec) -> Result<String, StepError> {
    let location = require(host)?;
    let summary = KeyPlan::new(host, spec, &location.database(host)?, None)?.summary;
    let own = if let Location::Replaced(replaced) = location { Some(replaced) } else { None };
    Ok(describe_kept(host, spec, own)?
        .into_iter()
        .fold(summary, |text, kept| format!("{text}\nnote: {kept}")))
}

pub fn save(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    match require(host)? {
        Location::Replaced(replaced) => replaced.complete(host, spec).map(drop),
        Location::Member(path) => {
            let bytes = path.metadata().map_err(|error| StepError::file("read", &path, &error))?.len();
            Snapshotter { host, spec }.import(&path, bytes, files::modified(host, &path)?)
        }
    }
}
