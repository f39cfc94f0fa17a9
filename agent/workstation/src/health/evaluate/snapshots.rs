//! Checks the age of the newest etcd snapshot and of its copy, and whether that snapshot can be restored.

use time::{Duration, OffsetDateTime};

use super::Evaluator;
use crate::client::migration::is_migrated;
use crate::health::Reason;
use host::api::objects::{Node, Time};
use host::snapshot_contents::is_listed_as;
use model::node_api::call::REPLACED_SUFFIX;
use model::node_api::views::StoredSnapshot;
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION};

/// What is known about the snapshots of one etcd member.
struct Member<'a> {
    node: &'a str,
    /// The age of the newest snapshot.
    taken: Option<Duration>,
    /// The age of the newest snapshot that has a copy off the node.
    copied: Option<Duration>,
    /// The interval with which the member runs.
    interval: Option<Duration>,
    /// Whether the member should have copied a snapshot by now.
    owes_copy: bool,
}

fn seconds(count: u64) -> Duration {
    Duration::seconds(count.try_into().unwrap_or(i64::MAX))
}

/// A name with a slash is a copy in `[snapshots] folder`.
fn is_on_node(snapshot: &&StoredSnapshot) -> bool {
    !snapshot.name.contains('/') && !snapshot.name.ends_with(REPLACED_SUFFIX)
}

impl<'a> Evaluator<'a> {
    /// Prefers a member's facts. Without those, a stacked member's Node has annotations, and any member lists its snapshots.
    fn members(&self, planes: &[&'a Node]) -> Vec<Member<'a>> {
        let age = |time: &str| Some(self.observed.now - time.parse::<Time>().ok()?.0);
        let mut members = Vec::from_iter(self.observed.responses().filter_map(|(node, status)| {
            let backups = status.facts.as_ref()?.backups.as_ref()?;
            let age = |time: u64| seconds(status.clock.saturating_sub(time));
            Some(Member {
                node,
                taken: backups.taken.map(age),
                copied: backups.copied.map(age),
                interval: Some(seconds(backups.interval_secs)),
                // A new destination receives its first copy with the next snapshot.
                owes_copy: backups.has_destination
                    && (backups.copied.is_some() || backups.last_attempt_failed),
            })
        }));
        let has_target = self.cluster.is_some_and(|it| it.snapshots.target().is_some());
        let annotated = planes.iter().filter(|_| !self.is_external()).map(|node| {
            let [taken, copied] =
                [SNAPSHOT_ANNOTATION, COPIED_ANNOTATION].map(|it| age(node.metadata.annotations.get(it)?));
            Member { node: node.name(), taken, copied, interval: None, owes_copy: has_target }
        });
        let listed = self.observed.snapshots.iter().filter_map(|(node, list)| {
            let taken = list.as_ref().ok()?.iter().filter(is_on_node).filter_map(|it| age(&it.taken)).min();
            Some(Member { node, taken, copied: None, interval: None, owes_copy: false })
        });
        for member in annotated.chain(listed) {
            if members.iter().all(|it| it.node != member.node) {
                members.push(member);
            }
        }
        members
    }

    pub(super) fn snapshots(&mut self) {
        let has_agent = |node: &&Node| !self.is_adopted() || is_migrated(node);
        let planes =
            Vec::from_iter(self.api.nodes.iter().filter(|it| it.is_control_plane()).filter(has_agent));
        let members = self.members(&planes);
        let Some(first) = members.first() else {
            let note = match self.is_adopted() {
                _ if self.observed.api().is_none() => return,
                true => {
                    "Kindling takes no etcd snapshots until a control plane node has been replaced; keep your own backups running"
                }
                false => "the etcd snapshots were not checked, because no etcd member has reported them",
            };
            return self.notes.push(note.into());
        };
        let settings = self.cluster.map(|it| it.snapshots.clone()).unwrap_or_default();
        let interval = members.iter().filter_map(|it| it.interval).max();
        let late = 2 * interval.map_or(settings.every_hours.into(), Duration::whole_hours) + 1;
        let newest = members.iter().filter_map(|it| Some((it.taken?, it.node))).min();
        let remedy = format!(
            "run `kindling snapshot now`, which takes a snapshot and copies it; `kindling node logs {} --unit kindling-snapshot` shows why that has failed",
            newest.map_or(first.node, |(_, node)| node)
        );
        let Some((hours, node)) = newest.map(|(age, node)| (age.whole_hours(), node)) else {
            let created: Option<OffsetDateTime> =
                planes.iter().filter_map(|it| Some(it.metadata.creation_timestamp?.0)).min();
            if created.is_some_and(|it| (self.observed.now - it).whole_hours() > late) {
                return self.find(Reason::NoSnapshot, "etcd", "no etcd member has taken a snapshot", remedy);
            }
            return self
                .notes
                .push("no etcd snapshot exists yet: the first snapshot is taken within two hours".into());
        };
        let (copied, target) = (members.iter().filter_map(|it| it.copied).min(), settings.target());
        let copied = copied.map(Duration::whole_hours);
        if members.iter().any(|it| it.owes_copy) && copied.is_none_or(|hours| hours > late) {
            let age = copied.map_or_else(String::new, |hours| format!(" from the last {hours} h"));
            let target = target.map_or("its destination".into(), |it| it.to_string());
            self.find(
                Reason::SnapshotNotCopied,
                "etcd",
                format!("no snapshot{age} has been copied to {target}"),
                &remedy,
            );
        } else if let Some(target) = target.filter(|_| copied.is_none()) {
            self.notes.push(format!(
                "no copy of a snapshot in {target} is known yet; `kindling snapshot now` creates one"
            ));
        }
        if hours > late {
            let what = format!("the latest snapshot is {hours} h old (taken on {node})");
            self.find(Reason::SnapshotOverdue, "etcd", what, remedy);
        } else {
            self.notes.push(format!("the latest etcd snapshot is {hours} h old (taken on {node})"));
        }
    }

    /// Each node checks its newest snapshot once an hour. Whether the cluster still has that snapshot's keys is decided here.
    pub(super) fn newest_snapshot(&mut self) {
        let lists =
            self.observed.snapshots.iter().filter_map(|(node, list)| Some((node, list.as_ref().ok()?)));
        let all = lists.flat_map(|(node, list)| list.iter().filter(is_on_node).map(move |it| (node, it)));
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
