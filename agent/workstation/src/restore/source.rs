//! Finds the snapshot that the operator has specified, and uploads it to the node that restores it.

use model::node_api::operation::SnapshotSource;
use model::role::encryption::Encryption;
use std::cmp::Reverse;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde::de::IgnoredAny;

use crate::client::node_api::results::size;
use crate::client::node_api::{Fleet, NodeError, Runner};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use host::s3::download::Reader;
use model::error::{CliError, Exit};
use model::node_api::call::{
    Call, SNAPSHOT_DATA, SNAPSHOT_FILES, SNAPSHOT_KEYS, SNAPSHOT_RECORD, SNAPSHOT_SEALED_KEYS,
};
use model::node_api::{Id, MAX_UPLOAD_PART_BYTES};
use model::role::S3;
use model::role::types::Secret;
use model::snapshot_keys::SealedKeys;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How many of the newest snapshots in a bucket are checked for a break in the cluster's history.
const COMPARED_SNAPSHOTS: usize = 20;
/// Members that take their snapshots at the same time may be this many revisions apart.
const MAX_REVISION_LAG: u64 = 100;
const MAX_KEYS_BYTES: u64 = 4 << 20;
const SOURCES: &str =
    "pass a snapshot file or directory, a node's snapshot as NODE:NAME or NODE:latest, or s3://BUCKET";

#[derive(Clone)]
enum Location<'f> {
    File(PathBuf),
    Object(String),
    /// A file of the snapshot with this name on another node.
    Node(&'f Fleet, &'f Node, String),
    /// An encryption configuration with keys from the secrets file.
    Keys(Secret),
    /// The snapshot's own encryption configuration, decrypted.
    Unsealed(Secret),
}

impl Location<'_> {
    fn describe(&self, file: &str) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Object(object) => format!("the S3 object {object}"),
            Self::Node(_, from, name) => format!("{file} of {}:{name}", from.name),
            Self::Keys(_) => "the encryption keys that only the secrets file has".into(),
            Self::Unsealed(_) => "the snapshot's encryption configuration".into(),
        }
    }
}

/// Reports only the kind of the error, because the error of an S3 download could quote the signed URL.
fn unreadable(name: &str) -> impl Fn(std::io::Error) -> CliError {
    move |error| {
        CliError::new(
            Exit::Failed,
            format!("cannot read {name}: {}", error.kind()),
            "check the snapshot, then retry",
        )
    }
}

#[derive(Default, Clone)]
pub struct Source<'f> {
    /// The node that has the snapshot, and the snapshot's name there.
    pub stored: Option<(&'f Node, String)>,
    /// The files to upload, each with its name in a snapshot directory.
    files: Vec<(&'static str, Location<'f>)>,
    bucket: Option<Rc<Reader>>,
    /// Whether to accept a snapshot of another cluster, or of an incompatible Kubernetes version.
    pub force: bool,
}

fn invalid(cause: String, remedy: &str) -> CliError {
    CliError::new(Exit::Config, cause, remedy)
}

impl<'f> Source<'f> {
    pub fn find(
        fleet: &'f Fleet,
        argument: &Path,
        keys: Option<&Path>,
        secrets: &SecretsFile,
    ) -> Result<Self, CliError> {
        let text = argument.to_string_lossy();
        let source = match (text.strip_prefix("s3://"), text.split_once(':')) {
            (Some(path), _) => Self::in_bucket(fleet, path, secrets)?,
            (None, Some((node, name))) if !argument.exists() && !node.contains('/') => {
                Self::on_node(fleet, fleet.cluster.named(node)?, name)?
            }
            _ => Self::local(argument),
        };
        source.with_keys(keys)
    }

    /// Finds a snapshot on this workstation.
    pub fn find_local(path: &Path, keys: Option<&Path>) -> Result<Self, CliError> {
        Self::local(path).with_keys(keys)
    }

    fn with_keys(mut self, keys: Option<&Path>) -> Result<Self, CliError> {
        if let Some(keys) = keys {
            self.files.retain(|(name, _)| *name != SNAPSHOT_KEYS);
            self.files.push((SNAPSHOT_KEYS, Location::File(keys.into())));
        }
        for (name, location) in &self.files {
            if let Location::File(path) = location
                && !path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0)
            {
                let remedy = if *name == SNAPSHOT_DATA { SOURCES } else { "check the path" };
                return Err(invalid(
                    format!("{} does not exist, is empty, or is not a regular file", path.display()),
                    remedy,
                ));
            }
        }
        Ok(self)
    }

    pub fn stored(node: &'f Node, name: String) -> Self {
        Self { stored: Some((node, name)), ..Self::default() }
    }

    /// Returns the path of one of the snapshot's files, if that file is on this workstation.
    pub fn path_of(&self, file: &str) -> Option<&Path> {
        self.files.iter().find_map(|(name, location)| match location {
            Location::File(path) if *name == file => Some(path.as_path()),
            _ => None,
        })
    }

    /// Decrypts the encryption configuration that comes with a copy of a snapshot, unless a plaintext one is given.
    ///
    /// A failure is only a warning, because the cluster's current configuration may still read the snapshot.
    pub fn unseal(&mut self, secrets: Option<&Secrets>) -> Result<(), CliError> {
        let Some(at) = self.files.iter().position(|(name, _)| *name == SNAPSHOT_SEALED_KEYS) else {
            return Ok(());
        };
        let (_, location) = self.files.remove(at);
        if self.files.iter().any(|(name, _)| *name == SNAPSHOT_KEYS) {
            return Ok(());
        }
        let (name, mut sealed) = (location.describe(SNAPSHOT_SEALED_KEYS), Vec::new());
        self.open(SNAPSHOT_SEALED_KEYS, &location)?
            .take(MAX_KEYS_BYTES)
            .read_to_end(&mut sealed)
            .map_err(unreadable(&name))?;
        match secrets.map(|it| SealedKeys::open(&String::from_utf8_lossy(&sealed), &it.ca.key)) {
            Some(Ok(config)) => self.files.push((SNAPSHOT_KEYS, Location::Unsealed(config))),
            Some(Err(error)) => console::warn(format!("{name} {error}; continuing without its keys")),
            None => console::warn(format!(
                "cannot decrypt {name} without the secrets file; continuing without its keys"
            )),
        }
        Ok(())
    }

    /// Returns the result of [`Self::unseal`].
    pub fn unsealed(&self) -> Option<&Secret> {
        self.files.iter().find_map(|(_, location)| match location {
            Location::Unsealed(config) => Some(config),
            _ => None,
        })
    }

    /// Adds keys to the upload, unless the snapshot comes with an encryption configuration.
    pub fn supply(&mut self, keys: &Encryption) {
        if let Some(file) = keys.file().filter(|_| self.files.iter().all(|(name, _)| *name != SNAPSHOT_KEYS))
        {
            self.files.push((SNAPSHOT_KEYS, Location::Keys(Secret::new(file.content))));
        }
    }

    /// Returns the source for a control plane node that checks the snapshot of an external etcd. Its API server will never
    /// get an encryption configuration that comes with the snapshot.
    pub fn for_external_etcd(&self, fleet: &'f Fleet) -> Self {
        let mut files = self.files.clone();
        files.retain(|(name, location)| *name != SNAPSHOT_KEYS || matches!(location, Location::Keys(_)));
        if let Some((node, name)) = &self.stored {
            files.extend(
                [SNAPSHOT_RECORD, SNAPSHOT_DATA]
                    .map(|file| (file, Location::Node(fleet, node, name.clone()))),
            );
        }
        Self { stored: None, files, ..self.clone() }
    }

    /// Tells the node where to find the snapshot after [`Self::upload`].
    pub fn on_the_node(&self, upload: &Id) -> SnapshotSource {
        let stored = self.stored.as_ref().map(|(_, name)| name.clone());
        SnapshotSource { stored, upload: upload.clone(), force: self.force }
    }

    fn local(path: &Path) -> Self {
        let data = if path.is_dir() { path.join(SNAPSHOT_DATA) } else { path.into() };
        let siblings = [SNAPSHOT_KEYS, SNAPSHOT_SEALED_KEYS, SNAPSHOT_RECORD]
            .map(|name| (name, data.with_file_name(name)));
        let mut files = Vec::from(siblings);
        files.retain(|(name, path)| {
            path.exists() && (*name != SNAPSHOT_RECORD || data.ends_with(SNAPSHOT_DATA))
        });
        files.push((SNAPSHOT_DATA, data));
        Self {
            files: files.into_iter().map(|(name, path)| (name, Location::File(path))).collect(),
            ..Self::default()
        }
    }

    fn on_node(fleet: &Fleet, node: &'f Node, name: &str) -> Result<Self, NodeError> {
        Ok(Self::stored(node, fleet.find_snapshot(node, name)?.name))
    }

    /// Selects the newest complete snapshot below `path`, which is `BUCKET` or `BUCKET/PREFIX`.
    fn in_bucket(fleet: &Fleet, path: &str, secrets: &SecretsFile) -> Result<Self, CliError> {
        let configured = fleet.cluster.snapshots.s3.clone().ok_or_else(|| {
            invalid(
                "the cluster file configures no S3 server".into(),
                "add [snapshots.s3] to it, or download the snapshot and pass its path",
            )
        })?;
        let path = path.trim_end_matches(SNAPSHOT_DATA).trim_end_matches('/');
        let (name, prefix) = path.split_once('/').unwrap_or((path, fleet.cluster.name.as_str()));
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let (access_key, secret_key, token) =
            match variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")) {
                Some((id, key)) => (id, Some(Secret::new(key)), variable("AWS_SESSION_TOKEN")),
                None => {
                    let (secrets, _) =
                        Secrets::load_with(secrets, None, time::OffsetDateTime::now_utc(), Expired::All)?;
                    (configured.access_key.clone(), secrets.s3_key, None)
                }
            };
        let bucket =
            Reader::new(&S3 { bucket: name.to_owned(), access_key, secret_key, ..configured }, token)?;
        let objects = bucket.list(&format!("{prefix}/"))?;
        // The record is uploaded last, and the directory's name is the time of the snapshot.
        let complete = objects.iter().filter_map(|it| it.strip_suffix(SNAPSHOT_RECORD)?.strip_suffix('/'));
        let mut complete: Vec<&str> = complete.collect();
        complete.sort_by_key(|directory| Reverse(directory.rsplit('/').next()));
        let newest = complete.first().ok_or_else(|| {
            invalid(
                format!("s3://{name}/{prefix} contains no complete snapshot"),
                "check the prefix: snapshots are stored under CLUSTER/NODE/TIME",
            )
        })?;
        let revision = |directory: &&str| {
            let record = bucket.open(&format!("{directory}/{SNAPSHOT_RECORD}"))?.take(1 << 16);
            let revision = serde_json::from_reader::<_, serde_json::Value>(record)
                .ok()
                .and_then(|it| it["revision"].as_u64());
            Ok::<_, CliError>((format!("s3://{name}/{directory}"), revision.unwrap_or(0)))
        };
        check_history(
            &complete.iter().take(COMPARED_SNAPSHOTS).map(revision).collect::<Result<Vec<_>, _>>()?,
        )?;
        let files = SNAPSHOT_FILES
            .into_iter()
            .map(|file| (file, format!("{newest}/{file}")))
            .filter(|(_, object)| objects.contains(object));
        Ok(Self {
            files: files.map(|(file, object)| (file, Location::Object(object))).collect(),
            bucket: Some(Rc::new(bucket)),
            ..Self::default()
        })
    }

    fn open<'s>(
        &'s self,
        file: &'static str,
        location: &'s Location<'_>,
    ) -> Result<Box<dyn Read + 's>, CliError> {
        Ok(match location {
            Location::File(path) => Box::new(File::open(path).map_err(unreadable(&location.describe(file)))?),
            Location::Node(fleet, from, name) => {
                Box::new(fleet.send(from, &Call::Download { snapshot: name.clone(), file })?)
            }
            Location::Keys(text) | Location::Unsealed(text) => Box::new(text.expose().as_bytes()),
            Location::Object(object) => {
                Box::new(self.bucket.as_ref().expect("an object has a bucket").open(object)?)
            }
        })
    }

    pub fn upload(&self, runner: &Runner<'_>, node: &Node, id: &Id) -> Result<(), CliError> {
        for (file, location) in &self.files {
            let (name, mut reader) = (location.describe(file), self.open(file, location)?);
            runner.report(node, &format!("receiving {name}"));
            let (mut offset, mut reported) = (0, Instant::now());
            loop {
                let mut bytes = Vec::new();
                let length = reader
                    .by_ref()
                    .take(MAX_UPLOAD_PART_BYTES as u64)
                    .read_to_end(&mut bytes)
                    .map_err(unreadable(&name))?;
                if length == 0 {
                    break;
                }
                runner.fleet.call_with_retries::<IgnoredAny>(
                    node,
                    &Call::Upload { id: id.clone(), file, offset, bytes },
                )?;
                offset += length as u64;
                if reported.elapsed() >= PROGRESS_INTERVAL {
                    runner.report(node, &format!("received {}", size(offset)));
                    reported = Instant::now();
                }
            }
        }
        Ok(())
    }
}

/// Fails if the newest snapshot has a lower revision than an older one. Nodes with new disks bootstrap an empty cluster,
/// and upload its snapshots to the same place. `snapshots` has the names and revisions, newest first.
fn check_history(snapshots: &[(String, u64)]) -> Result<(), CliError> {
    let Some((newest, revision)) = snapshots.first() else { return Ok(()) };
    let Some((older, _)) = snapshots.iter().find(|(_, it)| it.saturating_sub(*revision) > MAX_REVISION_LAG)
    else {
        return Ok(());
    };
    Err(invalid(
        format!(
            "the newest snapshot, {newest}, has a lower revision than {older}: it may be from a new, empty cluster"
        ),
        "pass the full name of the snapshot that you want",
    ))
}

#[cfg(test)]
mod tests {
    use super::check_history;

    #[test]
    fn snapshot_of_a_new_empty_cluster_is_not_selected() {
        let check = |revisions: [u64; 3]| {
            check_history(&revisions.map(|it| (format!("r{it}"), it))).err().map(|it| it.cause())
        };
        assert_eq!(check([9000, 9010, 5000]), None);
        assert!(check([700, 600, 9000]).unwrap().contains("lower revision than r9000"));
    }
}
