//! The age of the newest snapshot of etcd, which the control planes note at their Nodes.

use super::judge::Judge;
use host::api::objects::Time;
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION};

impl Judge<'_> {
    pub(super) fn snapshots(&mut self) {
        // Its members have no Nodes.
        if self.is_external() {
            self.notes.push(
                "the snapshots of the external etcd are known on its machines: `kindling snapshot list`"
                    .into(),
            );
            return;
        }
        let planes = || self.answers.nodes.iter().filter(|node| node.is_control_plane());
        let newest = |annotation: &str| {
            let taken = planes().filter_map(|node| {
                let taken: Time = node.metadata.annotations.get(annotation)?.parse().ok()?;
                Some((taken, node.name()))
            });
            taken.max()
        };
        let hours = |since: Time| (self.answers.now - since.0).whole_hours();
        let settings = self.answers.snapshots.clone().unwrap_or_default();
        let late = 2 * i64::from(settings.every_hours) + 1;
        const REMEDY: &str = "on a control plane `journalctl -u kindling-snapshot` says why; `kindling snapshot now` takes one";
        let copied = newest(COPIED_ANNOTATION).map(|(taken, _)| hours(taken));
        if let Some(target) = settings.target()
            && newest(SNAPSHOT_ANNOTATION).is_some()
            && copied.is_none_or(|hours| hours > late)
        {
            let age = copied.map_or_else(String::new, |hours| format!(" of the last {hours} h"));
            let remedy = "on a control plane `journalctl -u kindling-snapshot` says why; `kindling snapshot now` tries it again";
            self.find("etcd", format!("no snapshot{age} was copied into {target}"), remedy);
        }
        match newest(SNAPSHOT_ANNOTATION) {
            Some((taken, node)) if hours(taken) > late => {
                let what = format!("its newest snapshot is {} h old, of {node}", hours(taken));
                self.find("etcd", what, REMEDY);
            }
            Some((taken, node)) => {
                self.notes.push(format!("the newest snapshot of etcd is {} h old, of {node}", hours(taken)));
            }
            None => {
                let oldest = planes().filter_map(|node| node.metadata.creation_timestamp).min();
                if oldest.is_some_and(|oldest| hours(oldest) > late) {
                    self.find("etcd", "no control plane has taken a snapshot of it", REMEDY);
                } else {
                    self.notes.push(
                        "there is no snapshot of etcd yet: the first one comes within two hours".into(),
                    );
                }
            }
        }
    }
}
