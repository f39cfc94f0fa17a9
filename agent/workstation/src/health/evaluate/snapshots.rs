//! Checks the age of the newest etcd snapshot, which each control plane node records on its Node.

use super::Evaluator;
use crate::client::migration::is_migrated;
use crate::health::Reason;
use host::api::objects::{Node, Time};
use host::snapshot_contents::is_listed_as;
use model::node_api::call::REPLACED_SUFFIX;
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION};

impl Evaluator<'_> {
    pub(super) fn snapshots(&mut self) {
        if self.observed.api().is_none() {
            return;
        }
        // External etcd members have no Node objects.
        if self.is_external() {
            self.notes.push(
                "external etcd snapshots were not checked; run `kindling snapshot list` to list them".into(),
            );
            return;
        }
        let is_adopted = self.is_adopted();
        let has_agent = |node: &&Node| !is_adopted || is_migrated(node);
        let planes = || self.api.nodes.iter().filter(|node| node.is_control_plane()).filter(has_agent);
        if self.is_adopted() && planes().next().is_none() {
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
        let settings = self.cluster.map(|it| it.snapshots.clone()).unwrap_or_default();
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

    /// Each node checks its newest snapshot once an hour. Whether the cluster still has that snapshot's keys is decided here.
    pub(super) fn newest_snapshot(&mut self) {
        let lists =
            self.observed.snapshots.iter().filter_map(|(node, list)| Some((node, list.as_ref().ok()?)));
        // A name with a slash is a copy in `[snapshots] folder`.
        let all = lists
            .flat_map(|(node, list)| list.iter().map(move |it| (node, it)))
            .filter(|(_, it)| !it.name.contains('/') && !it.name.ends_with(REPLACED_SUFFIX));
        let Some((node, snapshot)) = all.max_by_key(|(_, it)| &it.taken) else { return };
        let missing = || {
            let needed = snapshot.needs_keys.as_ref().filter(|it| !it.is_empty() && !snapshot.has_keys)?;
            let restorable = self.combined_ledger()?.api_server.restorable;
            let is_missing = |key: &&String| !restorable.iter().any(|it| is_listed_as(it, key));
            let missing = Vec::from_iter(needed.iter().filter(is_missing).cloned());
            (!missing.is_empty()).then(|| format!("the API servers do not have {}", missing.join(", ")))
        };
        if let Some(why) = snapshot.damage.clone().or_else(missing) {
            let what = format!("the newest snapshot, {node}:{}, cannot be restored: {why}", snapshot.name);
            let remedy = format!("take a new snapshot with `kindling snapshot now --node {node}`");
            self.find(Reason::SnapshotNotRestorable, "etcd", what, remedy);
        }
    }
}
