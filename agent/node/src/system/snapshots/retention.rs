//! Decides which etcd snapshots to keep.
//!
//! A node keeps its `keep` newest snapshots, its `keep` newest periodic snapshots, and the snapshot from before the last
//! upgrade. Normally the first two sets are the same. They differ after a burst of requested snapshots, which therefore
//! cannot displace the older periodic snapshots.

use super::list::{PINNED, Snapshot, all};
use crate::system::files;
use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::role::shared::Snapshots;

/// A periodic snapshot may be this much early, because the systemd timer for snapshots fires only once an hour.
const TOLERANCE_MINUTES: i64 = 30;

/// Whether a snapshot of this age is at least one period old.
pub fn is_period_over(age: time::Duration, settings: &Snapshots) -> bool {
    age.whole_minutes() + TOLERANCE_MINUTES >= i64::from(settings.every_hours) * 60
}

/// Marks `snapshot` as the pre-upgrade snapshot, and removes that mark from the other snapshots.
pub fn pin(host: &dyn Host, snapshot: &Snapshot) -> Result<(), StepError> {
    files::write(host, &FileSpec::secret(snapshot.directory.join(PINNED), ""))?;
    let others = all(host)?.into_iter().filter(|it| it.pre_upgrade && it.directory != snapshot.directory);
    others.into_iter().try_for_each(|other| files::remove(host, other.directory.join(PINNED)))
}

/// Splits `snapshots`, which are sorted oldest first, into periodic snapshots and extra snapshots. A snapshot is periodic
/// if it is at least one period newer than the previous periodic snapshot.
fn classify<'a>(snapshots: &'a [Snapshot], settings: &Snapshots) -> (Vec<&'a Snapshot>, Vec<&'a Snapshot>) {
    let mut previous = None;
    snapshots.iter().partition(|snapshot| {
        let taken = snapshot.record.taken.0;
        let is_periodic = previous.is_none_or(|previous| is_period_over(taken - previous, settings));
        previous = if is_periodic { Some(taken) } else { previous };
        is_periodic
    })
}

/// Returns the snapshots to remove from `snapshots`, which are sorted oldest first.
pub fn expired<'a>(snapshots: &'a [Snapshot], settings: &Snapshots) -> Vec<&'a Snapshot> {
    let keep = settings.keep as usize;
    let (periodic, _) = classify(snapshots, settings);
    let periodic = &periodic[periodic.len().saturating_sub(keep)..];
    let older = &snapshots[..snapshots.len().saturating_sub(keep)];
    older.iter().filter(|snapshot| !snapshot.pre_upgrade && !periodic.contains(snapshot)).collect()
}

/// Returns the snapshot to remove first if disk space is short: the oldest extra snapshot, or else the oldest periodic
/// snapshot. Never returns the newest snapshot or the pre-upgrade snapshot.
pub fn least_valuable<'a>(snapshots: &'a [Snapshot], settings: &Snapshots) -> Option<&'a Snapshot> {
    let (periodic, extra) = classify(snapshots, settings);
    extra
        .into_iter()
        .chain(periodic)
        .find(|snapshot| !snapshot.pre_upgrade && Some(*snapshot) != snapshots.last())
}
