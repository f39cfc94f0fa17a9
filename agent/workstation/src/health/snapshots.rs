//! Checks the age of the newest etcd snapshot, which each control plane node records on its Node.

use super::evaluate::Evaluator;
use super::finding::Reason;
use crate::client::migration::is_migrated;
use host::api::objects::{Node, Time};
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION};

impl Evaluator<'_> {
    pub(super) fn snapshots(&mut self) {
        // External etcd members have no Node objects.
        if self.is_external() {
            self.notes.push(
                "external etcd snapshots were not checked; run `kindling snapshot list` to list them".into(),
            );
            return;
        }
        let has_agent = |node: &&Node| !self.observed.is_adopted || is_migrated(node);
        let planes = || self.observed.nodes.iter().filter(|node| node.is_control_plane()).filter(has_agent);
        if self.observed.is_adopted && planes().next().is_none() {
            let note = "Kindling takes no etcd snapshots until a control plane node has been replaced; keep your own backups running";
            return self.notes.push(note.into());
        }
        let newest = |annotation: &str| {
            let taken = planes().filter_map(|node| {
                let taken: Time = node.metadata.annotations.get(annotation)?.parse().ok()?;
                Some((taken, node.name()))
            });
            taken.max()
        };
        let hours = |since: Time| (self.observed.now - since.0).whole_hours();
        let settings = self.observed.snapshots.clone().unwrap_or_default();
        let late = 2 * i64::from(settings.every_hours) + 1;
        const REMEDY: &str = "take a snapshot with `kindling snapshot now`; to find the cause, run `kindling node logs NODE --unit kindling-snapshot` for a control plane node";
        let copied = newest(COPIED_ANNOTATION).map(|(taken, _)| hours(taken));
        if let Some(target) = settings.target()
            && newest(SNAPSHOT_ANNOTATION).is_some()
            && copied.is_none_or(|hours| hours > late)
        {
            let age = copied.map_or_else(String::new, |hours| format!(" from the last {hours} h"));
            let remedy = "retry with `kindling snapshot now`; to find the cause, run `kindling node logs NODE --unit kindling-snapshot` for a control plane node";
            self.find(
                Reason::SnapshotNotCopied,
                "etcd",
                format!("no snapshot{age} has been copied to {target}"),
                remedy,
            );
        }
        match newest(SNAPSHOT_ANNOTATION) {
            Some((taken, node)) if hours(taken) > late => {
                let what = format!("the latest snapshot is {} h old (taken on {node})", hours(taken));
                self.find(Reason::SnapshotOverdue, "etcd", what, REMEDY);
            }
            Some((taken, node)) => {
                self.notes
                    .push(format!("the latest etcd snapshot is {} h old (taken on {node})", hours(taken)));
            }
            None => {
                let oldest = planes().filter_map(|node| node.metadata.creation_timestamp).min();
                if oldest.is_some_and(|oldest| hours(oldest) > late) {
                    self.find(
                        Reason::NoSnapshot,
                        "etcd",
                        "no control plane node has taken a snapshot",
                        REMEDY,
                    );
                } else {
                    self.notes.push(
                        "no etcd snapshot exists yet: the first snapshot is taken within two hours".into(),
                    );
                }
            }
        }
    }
}
