//! Frees space in /var. Each deletion is reported by name, also in a dry run.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use super::Run;
use crate::api::uploads;
use crate::system::disk_space::Space;
use crate::system::runtime::uses_containerd_store;
use crate::system::snapshots::{contents, list, replaced};
use crate::system::systemd::{self, Action};
use crate::system::{files, images};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, exists};
use model::paths::{AUDIT_LOGS, ETCD_BEFORE, FENCED, RESTORING, SPACE_RESERVE, unit};
use model::role::types::RuntimeName;

/// Each directory with the pattern of its rotated files, which no process writes.
const CONTAINER_LOGS: [(&str, &str); 2] =
    [("/var/log/pods", "*.log.*"), ("/var/lib/docker/containers", "*-json.log.*")];
/// The same for the logs that record who did what. The journal is the audit log of the node API.
const AUDIT_TRAILS: [(&str, &str); 2] =
    [("/var/log/journal", "*@*.journal*"), (AUDIT_LOGS, "*-????-??-??T*")];
/// systemd restarts a runtime that a full disk has stopped.
const RUNTIME_TIMEOUT_SECS: u64 = 60;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Image {
    id: String,
    #[serde(default)]
    repo_tags: Vec<String>,
    #[serde(default)]
    repo_digests: Vec<String>,
    #[serde(default)]
    pinned: bool,
}

impl Image {
    fn names(&self) -> impl Iterator<Item = &String> {
        self.repo_tags.iter().chain(&self.repo_digests).chain([&self.id])
    }
}

impl Run<'_> {
    /// Without any kind of data, removes only the containers' rotated logs. The images come last, because the runtime
    /// needs free space to remove one.
    pub(super) fn prune(
        &self,
        images: bool,
        logs: bool,
        snapshots: bool,
        replaced: bool,
    ) -> Result<(), StepError> {
        if !self.dry_run {
            files::remove(self.host, SPACE_RESERVE)?;
        }
        if !(images || logs || snapshots || replaced) {
            return self.prune_logs(CONTAINER_LOGS);
        }
        for upload in uploads::unused(self.host)? {
            self.remove_directory("the unfinished upload", &upload)?;
        }
        if logs {
            [AUDIT_TRAILS, CONTAINER_LOGS].into_iter().try_for_each(|logs| self.prune_logs(logs))?;
        }
        if snapshots {
            self.prune_snapshots()?;
        }
        if replaced {
            self.prune_replaced()?;
        }
        if images {
            self.prune_images()?;
        }
        (self.report)(&format!("/var has {} MiB free", Space::of_var(self.host)?.spare(0) >> 20));
        if !self.dry_run {
            self.host.run(&systemd::command(Action::QueueStart, unit::TRIM))?;
        }
        Ok(())
    }

    fn remove(&self, what: &str, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        self.change(&format!("remove {what}"), || work().map(|()| (self.report)(&format!("removed {what}"))))
    }

    fn remove_directory(&self, what: &str, directory: &Path) -> Result<(), StepError> {
        self.remove(&format!("{what} {}", directory.display()), || files::remove(self.host, directory))
    }

    fn is_restoring(&self) -> Result<bool, StepError> {
        Ok(exists(self.host, FENCED)? || exists(self.host, RESTORING)?)
    }

    fn prune_logs(&self, logs: [(&str, &str); 2]) -> Result<(), StepError> {
        for (directory, pattern) in logs {
            if !exists(self.host, directory)? {
                continue;
            }
            let args = [
                directory,
                "-ignore_readdir_race",
                "-xdev",
                "-maxdepth",
                "3",
                "-type",
                "f",
                "-name",
                pattern,
                "-print0",
            ];
            for path in self.host.run(&Command::query("find", args))?.stdout.split_terminator('\0') {
                self.remove(path, || files::remove(self.host, path))?;
            }
        }
        Ok(())
    }

    fn prune_snapshots(&self) -> Result<(), StepError> {
        let host = self.host;
        if self.is_restoring()? {
            (self.report)("keeping the snapshots, because a restore is in progress");
            return Ok(());
        }
        let all = list::all(host)?;
        let is_intact = |it: &list::Snapshot| {
            contents::last_check(host, &it.directory).is_none_or(|it| it.damage.is_none())
        };
        let older = &all[..all.iter().rposition(is_intact).unwrap_or(0)];
        older
            .iter()
            .filter(|it| !it.pre_upgrade)
            .try_for_each(|it| self.remove_directory("the snapshot", &it.directory))
    }

    /// An unfinished restore may need the space, but its undo needs the data that it has replaced.
    fn prune_replaced(&self) -> Result<(), StepError> {
        let (host, is_restoring) = (self.host, self.is_restoring()?);
        let needed = replaced::undo_target(host)?.filter(|_| is_restoring);
        if let Some(needed) = needed {
            (self.report)(&format!(
                "keeping the snapshot {}, because a restore is in progress",
                needed.name()
            ));
        }
        let mut all = Vec::from_iter(
            replaced::all(host)?.into_iter().filter(|it| Some(*it) != needed).map(|it| it.directory()),
        );
        all.extend((!is_restoring && exists(host, ETCD_BEFORE)?).then(|| ETCD_BEFORE.into()));
        all.iter().try_for_each(|directory| self.remove_directory("the replaced etcd data in", directory))
    }

    fn prune_images(&self) -> Result<(), StepError> {
        let Some(kubernetes) = self.spec()?.kubernetes() else { return Ok(()) };
        let list = || self.unused_images(uses_containerd_store(kubernetes.runtime));
        let unused = if self.dry_run {
            list()
                .inspect_err(|error| (self.report)(&format!("warning: cannot list the images yet: {error}")))
                .unwrap_or_default()
        } else {
            let attempt = || list().map_or_else(|error| Attempt::not_yet(error.cause), Attempt::Ready);
            let remedy = "run `kindling node disk NODE --usage`. If /var is still full, enlarge the disk, and reboot the node";
            wait(
                self.host,
                RetryPolicy::seconds(RUNTIME_TIMEOUT_SECS),
                &mut self.progress(),
                attempt,
                remedy,
            )?
        };
        unused.iter().try_for_each(|image| {
            let remove = Command::new("crictl", ["--timeout=50s", "rmi", &image.id]);
            let name = image.names().next().unwrap_or(&image.id);
            self.remove(&format!("the image {name}"), || Ok(self.host.run(&remove).map(drop)?))
        })?;
        if kubernetes.runtime != RuntimeName::Docker {
            return Ok(());
        }
        // A dry run has already warned if Docker does not respond.
        let forgotten = images::forgotten_by_docker(self.host)
            .or_else(|error| self.dry_run.then(Vec::new).ok_or(error))?;
        forgotten.iter().try_for_each(|name| {
            self.remove(&format!("the image {name}"), || images::remove(self.host, name))
        })
    }

    fn unused_images(&self, has_pins: bool) -> Result<Vec<Image>, StepError> {
        let unparsable = |_| {
            StepError::permanent("cannot parse the output of crictl", "run `kindling node containers NODE`")
        };
        let crictl = |args: &[&str]| -> Result<Value, StepError> {
            serde_json::from_str(&self.host.run(&Command::query("crictl", args.iter().copied()))?.stdout)
                .map_err(unparsable)
        };
        let mut all = Vec::<Image>::deserialize(&crictl(&["images", "--output=json"])?["images"])
            .map_err(unparsable)?;
        // Docker does not report containerd's pins.
        let mut kept = if has_pins { images::pinned(self.host)? } else { BTreeSet::new() };
        kept.extend(images::preloaded(self.host));
        for container in
            crictl(&["ps", "--all", "--output=json"])?["containers"].as_array().into_iter().flatten()
        {
            let names = [&container["imageRef"], &container["imageId"], &container["image"]["image"]];
            kept.extend(names.into_iter().filter_map(Value::as_str).map(str::to_owned));
        }
        // A reference may have a prefix, such as `docker.io/` or `docker-pullable://`.
        all.retain(|image| {
            !image.pinned && !image.names().any(|name| kept.iter().any(|it| it.ends_with(name)))
        });
        Ok(all)
    }
}
