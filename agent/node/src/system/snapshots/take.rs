//! Takes a snapshot of the local etcd member, and removes the expired snapshots.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use time::OffsetDateTime;

use super::contents;
use super::list::{COPIED, DATA, Metadata, RECORD, Snapshot, all};
use super::member::Member;
use super::tools::check;
use super::{metadata, replaced, retention};
use crate::system::api::as_kubelet;
use crate::system::disk_space::{MIN_FREE_PERCENT, Space};
use crate::system::files;
use host::api::admin_client::AdminClient;
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::Patch;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::{Command, Host, date, exists};
use model::order::{SnapshotRequest, Verifier};
use model::paths::{SNAPSHOT_BEGUN, SNAPSHOTS};
use model::role::NodeSpec;
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION, SNAPSHOT_WANTED};
use model::role::types::{KubernetesVersion, Timestamp};

/// The percentage of /var that should stay free. Old snapshots are removed to reach this target, because the kubelet
/// removes container images and evicts pods if less than 15% is free.
const TARGET_FREE_PERCENT: u64 = 15;

/// Writes the database to the given path, and returns the time of its content.
type Save<'a> = &'a dyn Fn(&str) -> Result<OffsetDateTime, StepError>;

pub struct Snapshotter<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
}

impl Snapshotter<'_> {
    /// Whether a periodic snapshot is due. A snapshot is due if none exists, or if the newest snapshot has reached the
    /// age set in `[snapshots] every_hours`.
    pub fn is_due(&self) -> Result<bool, StepError> {
        let Some(newest) = all(self.host)?.pop() else { return Ok(true) };
        let age = date(self.host) - newest.record.taken.0;
        // A snapshot dated in the future was taken while the clock was wrong.
        Ok(age.whole_minutes() < 0 || retention::is_period_over(age, &self.spec.snapshots))
    }

    /// Whether the annotation [`SNAPSHOT_WANTED`] on this node's Node object holds a request that an administrator has
    /// signed. Returns false if the Kubernetes API is unreachable.
    pub fn is_requested(&self) -> bool {
        let (host, name) = (self.host, self.spec.name.as_str());
        let request = self.spec.control_plane().filter(|role| role.etcd.is_none()).and_then(|_| {
            as_kubelet(host, self.spec).ok()?.node(name).ok()?.metadata.annotations.remove(SNAPSHOT_WANTED)
        });
        let verifier = Verifier { ca: &self.spec.ca, now: Some(host.wall_clock()) };
        request.is_some_and(|request| {
            let verified = SnapshotRequest::verify(verifier, name, &request);
            verified.inspect_err(|invalid| log::warn!("ignoring a snapshot request that {invalid}")).is_ok()
        })
    }

    /// Takes an etcd snapshot and verifies it with etcdutl. Then removes the expired snapshots.
    pub fn take(&self) -> Result<Snapshot, StepError> {
        let host = self.host;
        replaced::complete_all(host, self.spec, &mut |line| log::info!("{line}"));
        let member = Member::local(host, self.spec)?;
        let status = member.status(host)?;
        self.free_disk_space(status.bytes)?;
        // A snapshot's name is its time in seconds.
        if all(host)?.iter().any(|it| it.record.taken.0 == date(host)) {
            host.sleep(Duration::from_secs(1));
        }
        let snapshot =
            self.store(status.version, &|data| Ok(host.run(&member.save(data)).map(|_| date(host))?))?;
        for expired in retention::expired(&all(host)?, &self.spec.snapshots) {
            files::remove(host, &expired.directory)?;
        }
        Ok(snapshot)
    }

    /// Stores the database file of a stopped etcd member as a snapshot of the time `written`.
    pub fn import(&self, database: &Path, bytes: u64, written: OffsetDateTime) -> Result<(), StepError> {
        if all(self.host)?.iter().any(|it| it.record.taken.0 == written) {
            return Ok(());
        }
        self.free_disk_space(bytes)?;
        let copy = |data: &str| {
            self.host
                .copy_as_snapshot(database, data.as_ref())
                .map(|()| written)
                .map_err(|error| StepError::file("copy", database, &error))
        };
        self.store(String::new(), &copy).map(drop)
    }

    /// Checks the newest snapshot again, because a disk can damage it.
    pub fn check_newest(&self) -> Result<(), StepError> {
        all(self.host)?
            .pop()
            .map_or(Ok(()), |newest| contents::record_check(self.host, self.spec, &newest.directory))
    }

    fn store(&self, etcd_version: String, save: Save<'_>) -> Result<Snapshot, StepError> {
        let host = self.host;
        for folder in [SNAPSHOTS, SNAPSHOT_BEGUN] {
            host.run(&Command::new("install", ["-d", "-m", "700", folder]))?;
        }
        let record = self.write_contents(save, etcd_version).inspect_err(|_| {
            // An incomplete snapshot would only waste disk space.
            let _ = files::remove(host, SNAPSHOT_BEGUN);
        })?;
        let folder = Path::new(SNAPSHOTS).join(Timestamp(record.taken.0).in_a_name());
        files::rename(host, SNAPSHOT_BEGUN, &folder)?;
        Ok(Snapshot { directory: folder, pre_upgrade: false, replaced: false, record })
    }

    /// Writes the etcd database, the encryption keys and the metadata file into the temporary directory
    /// [`SNAPSHOT_BEGUN`]. Returns the metadata, which includes `etcd_version`.
    fn write_contents(&self, save: Save<'_>, etcd_version: String) -> Result<Metadata, StepError> {
        let (host, spec) = (self.host, self.spec);
        let temp_dir = Path::new(SNAPSHOT_BEGUN);
        let data = temp_dir.join(DATA).display().to_string();
        let taken = save(&data)?;
        let record =
            metadata::new(host, spec, taken, &check(host, &data)?, etcd_version, self.cluster_version());
        metadata::copy_encryption_keys(host, spec, temp_dir)?;
        contents::record_check(host, spec, temp_dir)?;
        metadata::write(host, temp_dir, &record).map(|()| record)
    }

    /// Returns the version in the `kubeadm-config` ConfigMap, or `None` if this node cannot read it.
    fn cluster_version(&self) -> Option<KubernetesVersion> {
        let config = cluster_configuration::read(&as_kubelet(self.host, self.spec).ok()?).ok()?;
        ClusterConfiguration::of(&config)?.version()
    }

    /// Updates the snapshot annotations on this control plane node's Node object. `kindling status` reads
    /// these annotations. This function:
    ///
    /// - Records the creation time of the newest snapshot.
    /// - Records the creation time of the newest snapshot that has a copy outside this node.
    /// - Removes the annotation with which an administrator requests a snapshot.
    pub fn annotate_node(&self) -> Result<(), StepError> {
        let Some(role) = self.spec.control_plane() else { return Ok(()) };
        let mut annotations = BTreeMap::from([(SNAPSHOT_WANTED.to_owned(), None)]);
        for snapshot in all(self.host)? {
            let taken = Some(snapshot.record.taken.to_string());
            if exists(self.host, snapshot.directory.join(COPIED))? {
                annotations.insert(COPIED_ANNOTATION.to_owned(), taken.clone());
            }
            annotations.insert(SNAPSHOT_ANNOTATION.to_owned(), taken);
        }
        let client = AdminClient::own_first(self.host, self.spec, role)?;
        client.patch_node(self.spec.name.as_str(), &Patch::annotations(annotations)).map_err(|error| {
            StepError::transient(error.to_string(), "no action is needed: the snapshot is valid, and the next snapshot will update the Node's annotations")
        })
    }

    /// Removes the snapshots whose creation or removal was interrupted by a power failure. A snapshot whose metadata
    /// this release cannot parse is kept, because a later release may have written it.
    fn remove_incomplete(&self) -> Result<(), StepError> {
        let (host, folder) = (self.host, Path::new(SNAPSHOTS));
        let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
        for folder in names.iter().map(|name| folder.join(name)) {
            if folder == Path::new(SNAPSHOT_BEGUN) || !exists(host, folder.join(RECORD))? {
                files::remove(host, &folder)?;
            }
        }
        Ok(())
    }

    /// Frees disk space for a new snapshot of size `bytes`. Removes snapshots until [`TARGET_FREE_PERCENT`] percent of
    /// /var would stay free after the new snapshot is written; see [`retention::least_valuable`].
    ///
    /// Fails only if less than [`MIN_FREE_PERCENT`] percent would stay free. Above that minimum, taking the new
    /// snapshot matters more than reaching [`TARGET_FREE_PERCENT`].
    fn free_disk_space(&self, bytes: u64) -> Result<(), StepError> {
        self.remove_incomplete()?;
        loop {
            let space = Space::of_var(self.host)?;
            let has_room = |percent| space.require_free("a snapshot", bytes, percent);
            if has_room(TARGET_FREE_PERCENT).is_ok() || !self.remove_least_valuable()? {
                return has_room(MIN_FREE_PERCENT).map_err(|error| {
                    let remedy = format!(
                        "{}; to reduce the snapshot size, defragment etcd with `kindling etcd defrag`",
                        error.remedy
                    );
                    StepError { remedy, ..error }
                });
            }
        }
    }

    /// Returns whether a snapshot was removed.
    fn remove_least_valuable(&self) -> Result<bool, StepError> {
        let all = all(self.host)?;
        let Some(snapshot) = retention::least_valuable(&all, &self.spec.snapshots) else { return Ok(false) };
        files::remove(self.host, &snapshot.directory).map(|()| true)
    }
}
