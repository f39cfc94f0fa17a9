//! Takes a snapshot of the etcd member on this machine, and removes the oldest ones.

use std::collections::BTreeMap;
use std::path::Path;

use super::list::{COPIED, DATA, KEYS, RECORD, Record, Snapshot, VERSION, all, record};
use super::member::Member;
use super::tools::check;
use crate::system::api::as_kubelet;
use crate::system::disk_space::{LEAST, Space};
use crate::system::files;
use crate::system::image::running;
use host::api::admin_client::AdminClient;
use host::api::objects::{MetadataPatch, Node, Patch, Time};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::Method;
use host::{Command, Host, date, exists};
use model::paths::{SNAPSHOT_BEGUN, SNAPSHOTS};
use model::role::NodeSpec;
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION, SNAPSHOT_WANTED};
use model::role::types::Timestamp;

/// The part of /var in percent that stays free as long as there are old snapshots to remove: the kubelet removes images and pods where it
/// has less than 15.
const FREE: u64 = 15;

pub struct Snapshotter<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
}

impl Snapshotter<'_> {
    /// Whether the newest snapshot is as old as the operator lets it become. The timer looks every hour.
    pub fn is_due(&self) -> Result<bool, StepError> {
        let Some(newest) = all(self.host)?.pop() else { return Ok(true) };
        let age = (date(self.host) - newest.record.taken.0).whole_minutes();
        // A snapshot of the future was made by a wrong clock.
        Ok(age < 0 || age + 30 >= i64::from(self.spec.snapshots.every_hours) * 60)
    }

    /// Whether an administrator wants one more; where the API is silent nobody can.
    pub fn is_wanted(&self) -> bool {
        self.spec.control_plane().is_some_and(|role| role.etcd.is_none()) && {
            let api = as_kubelet(self.host, self.spec);
            let node =
                api.ok().and_then(|api| api.read::<Node>(&format!("/api/v1/nodes/{}", self.spec.name)).ok());
            node.is_some_and(|node| node.metadata.annotations.contains_key(SNAPSHOT_WANTED))
        }
    }

    /// Takes a snapshot, has etcd check it, and keeps as many as the operator wants.
    pub fn take(&self) -> Result<Snapshot, StepError> {
        let host = self.host;
        let member = Member::here(host, self.spec)?;
        let status = member.status(host)?;
        self.remove_what_was_cut_short()?;
        self.make_room(status.bytes)?;
        for folder in [SNAPSHOTS, SNAPSHOT_BEGUN] {
            host.run(&Command::new("install", ["-d", "-m", "700", folder]))?;
        }
        let record = self.fill(&member, status.version).inspect_err(|_| {
            // Half of a snapshot would only take the space.
            let _ = files::remove(host, SNAPSHOT_BEGUN);
        })?;
        let folder = Path::new(SNAPSHOTS).join(Timestamp(record.taken.0).in_a_name());
        let to = folder.display().to_string();
        host.run(&Command::new("mv", ["--no-target-directory", SNAPSHOT_BEGUN, &to]))?;
        host.sync();
        while self.forget_oldest(self.spec.snapshots.keep as usize)? {}
        Ok(Snapshot { folder, record })
    }

    /// Fills the folder of the snapshot that is being taken.
    fn fill(&self, member: &Member, etcd: String) -> Result<Record, StepError> {
        let (host, spec) = (self.host, self.spec);
        let begun = Path::new(SNAPSHOT_BEGUN);
        let data = begun.join(DATA).display().to_string();
        host.run(&member.save(&data))?;
        let content = check(host, &data)?;
        let version = spec.kubernetes().map(|kubernetes| kubernetes.version);
        // No upgrade changes the role file of a machine without a kubelet.
        let of_image = || running(host)?.version.split('-').next()?.parse().ok();
        let record = Record {
            version: VERSION,
            cluster: spec.cluster.to_string(),
            node: spec.name.to_string(),
            taken: Time(date(host)),
            kubernetes: version
                .or_else(of_image)
                .or(spec.etcd().map(|etcd| etcd.kubernetes))
                .map_or(String::new(), |v| v.to_string()),
            etcd,
            revision: content.revision,
            keys: content.total_key,
            bytes: content.total_size,
        };
        self.keep_keys(&begun.join(KEYS))?;
        let text = serde_json::to_vec_pretty(&record).expect("a record has only types that JSON knows");
        self.write(&begun.join(RECORD), &text)?;
        Ok(record)
    }

    /// Notes the times of the newest snapshot, and of the newest one that is copied, at this control plane's Node, where `kindling status
    /// --cluster` finds them.
    pub fn announce(&self) -> Result<(), StepError> {
        let Some(role) = self.spec.control_plane() else { return Ok(()) };
        let mut annotations = BTreeMap::from([(SNAPSHOT_WANTED.to_owned(), None)]);
        for snapshot in all(self.host)? {
            let taken = Some(snapshot.record.taken.to_string());
            if exists(self.host, snapshot.folder.join(COPIED))? {
                annotations.insert(COPIED_ANNOTATION.to_owned(), taken.clone());
            }
            annotations.insert(SNAPSHOT_ANNOTATION.to_owned(), taken);
        }
        let client = AdminClient::own_first(self.host, self.spec, role)?;
        let metadata = MetadataPatch { annotations, ..MetadataPatch::default() };
        let body = Patch { metadata, ..Patch::default() }.body();
        let path = format!("/api/v1/nodes/{}", self.spec.name);
        client.send(Method::Patch, &path, Some(&body)).map_err(|error| {
            StepError::transient(error.to_string(), "the snapshot itself is good; the next one is told again")
        })
    }

    /// Snapshots whose making or whose removal the power cut.
    fn remove_what_was_cut_short(&self) -> Result<(), StepError> {
        let (host, folder) = (self.host, Path::new(SNAPSHOTS));
        let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
        for folder in names.iter().map(|name| folder.join(name)) {
            if folder == Path::new(SNAPSHOT_BEGUN) || record(host, &folder)?.is_none() {
                files::remove(host, &folder)?;
            }
        }
        Ok(())
    }

    /// Without the keys by which an API server encrypts, a snapshot is worth nothing once they are replaced.
    fn keep_keys(&self, to: &Path) -> Result<(), StepError> {
        let role = self.spec.control_plane();
        let Some(file) =
            role.and_then(|role| role.arguments.api_server_args.get("encryption-provider-config"))
        else {
            return Ok(());
        };
        let file = Path::new(file);
        let keys = self.host.read(file).map_err(|error| StepError::file("read", file, &error))?;
        let keys = keys.ok_or_else(|| {
            StepError::permanent(
                format!("{} is not there, and the snapshot is encrypted by what is in it", file.display()),
                "put it back, or take `encryption-provider-config` out of [api_server_args]",
            )
        })?;
        self.write(to, &keys)
    }

    /// Removes the oldest ones until /var has room for another one, and still the part that should stay free. The newest stays; where that is
    /// not enough, another one is worth more than that part.
    fn make_room(&self, bytes: u64) -> Result<(), StepError> {
        loop {
            let space = Space::of_var(self.host)?;
            let has_room = |percent| space.has_room("a snapshot", bytes, percent);
            if has_room(FREE).is_ok() || !self.forget_oldest(1)? {
                return has_room(LEAST).map_err(|error| {
                    let remedy = format!("{}; defragmenting etcd makes its snapshots smaller", error.remedy);
                    StepError { remedy, ..error }
                });
            }
        }
    }

    /// Removes the oldest snapshot where there are more than `keep`. Returns whether there were.
    fn forget_oldest(&self, keep: usize) -> Result<bool, StepError> {
        let host = self.host;
        let all = all(host)?;
        let Some(oldest) = all.first().filter(|_| all.len() > keep) else { return Ok(false) };
        files::remove(host, &oldest.folder)?;
        Ok(true)
    }

    fn write(&self, path: &Path, content: &[u8]) -> Result<(), StepError> {
        self.host.write(path, content, 0o600).map_err(|error| StepError::file("write", path, &error))
    }
}
