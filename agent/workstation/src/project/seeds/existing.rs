//! Seeds of a previous render: reads their cluster identity and keys, and moves them to a backup.
//!
//! Seeds may be the last copy of a cluster's keys. They are parsed leniently, so that any version can be read.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};

use time::OffsetDateTime;
use time::macros::format_description;

use crate::project::directory::{CREDENTIAL, INVENTORY, KUBECONFIG};
use crate::project::files::{self, FileError};
use crate::project::secrets::Secrets;
use host::api::kubeconfig::Kubeconfig;
use host::input_file;
use model::error::{CliError, Diagnostic, Exit};
use model::identity::{Identity, Mismatch, Part, fingerprint};
use model::paths::{NODE_API_FILE, ROLE_FILE};
use model::role::encryption::{Encryption, Key};
use model::role::types::DnsName;
use model::text::yaml;
use model::user_data::{UserData, decode_base64};

const ROLE: &str = "role.toml";
const USER_DATA: &str = "user-data";
const DISK: &str = "seed.img";
const GUESTINFO: &str = "guestinfo.userdata";
const VSPHERE: &str = "vsphere";
const HYPERVISORS: [&str; 3] = [VSPHERE, "libvirt", "proxmox"];
const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ExistingError {
    #[error(
        "{path} belongs to another cluster: its {} is {}, but the secrets file has {}; nothing was written",
        .mismatch.part, .mismatch.theirs, .mismatch.ours, path = .path.display()
    )]
    OtherCluster { path: PathBuf, mismatch: Mismatch },
    #[error(
        "cannot determine which cluster {path} belongs to: {reason}; nothing was written",
        path = .path.display()
    )]
    Unreadable { path: PathBuf, reason: String },
    #[error("{path} contains the encryption key {key}, which the secrets file lacks; nothing was written", path = .path.display())]
    UnknownKey { path: PathBuf, key: String },
}

impl Diagnostic for ExistingError {
    fn remedy(&self) -> Option<String> {
        let remedy = match self {
            Self::OtherCluster { .. } => {
                "to keep that cluster, restore its secrets.toml from a backup, or move the wrong secrets file elsewhere and run \
                 `kindling secrets recover`. To create a new cluster, add --new-cluster: the existing seeds are kept in a backup"
            }
            Self::UnknownKey { .. } => {
                "run `kindling secrets fetch`, which adds the key to the file. If the cluster is not running, add --offline to that command"
            }
            Self::Unreadable { .. } => {
                "fix its permissions, or move it out of the directory; it may contain the last copy of a cluster's keys"
            }
        };
        Some(remedy.into())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

fn unreadable(path: &Path, reason: impl ToString) -> ExistingError {
    ExistingError::Unreadable { path: path.to_path_buf(), reason: reason.to_string() }
}

/// A file of a previous render. It has no `Debug`, because it holds keys.
pub struct Rendered {
    pub path: PathBuf,
    pub identity: Identity,
    /// The role file in it, with any node API file as the table `node_api`; empty for a kubeconfig.
    pub role: toml::Table,
}

impl Rendered {
    pub fn encryption(&self) -> Encryption {
        let table = self.role.get("setup").and_then(|it| it.get("encryption")).cloned();
        table.and_then(|it| it.try_into::<Encryption>().ok()).unwrap_or_default()
    }
}

/// Fails if the seed of one of `nodes` has an encryption key that `is_known` rejects: it may be the key's last copy.
pub fn check_keys<'n>(
    directory: &Path,
    nodes: impl Iterator<Item = &'n DnsName>,
    is_known: impl Fn(&Key) -> bool,
) -> Result<(), ExistingError> {
    let seeds =
        nodes.flat_map(|name| [directory.join(name.as_str()), directory.join(VSPHERE).join(name.as_str())]);
    for file in seeds.flat_map(|seed| read_node(&seed)).flatten() {
        if let Some(key) = file.encryption().keys.iter().find(|key| !is_known(key)) {
            return Err(ExistingError::UnknownKey { path: file.path, key: key.name() });
        }
    }
    Ok(())
}

/// Whether the seeds of all `control_planes` were rendered for a running cluster, so that none can bootstrap one.
pub fn only_join<'n>(directory: &Path, mut control_planes: impl Iterator<Item = &'n DnsName>) -> bool {
    let joins = |file: Rendered| file.role.get("control_plane")?.get("joins")?.as_bool();
    control_planes
        .all(|name| read(&directory.join(name.as_str()).join(USER_DATA)).ok().and_then(joins) == Some(true))
}

/// Returns the MAC address by which the seed in `directory` finds its primary interface, if it uses one.
pub fn mac_address(directory: &Path) -> Option<String> {
    let config: serde_json::Value =
        yaml::read(&input_file::read_text(&directory.join("network-config")).ok()?).ok()?;
    config["ethernets"]["node"]["match"]["macaddress"].as_str().map(str::to_owned)
}

/// Fails unless every seed and kubeconfig in `directory` belongs to the cluster of `secrets`, now or before a rotation.
pub fn check(directory: &Path, secrets: &Secrets) -> Result<(), ExistingError> {
    check_files(read_all(directory)?, secrets)
}

/// Like [`check`], for a command that replaces only the seeds of the nodes `names`. One further seed shows which cluster
/// the directory belongs to.
pub fn check_some<'n>(
    directory: &Path,
    secrets: &Secrets,
    names: impl IntoIterator<Item = &'n str>,
) -> Result<(), ExistingError> {
    let names = BTreeSet::from_iter(names);
    let (replaced, others): (Vec<_>, Vec<_>) = all_nodes(directory)?
        .into_iter()
        .partition(|path| path.file_name().and_then(|it| it.to_str()).is_some_and(|it| names.contains(it)));
    let sample = others.into_iter().find(|it| seed_files(it).next().is_some());
    check_files(read_with_kubeconfig(directory, replaced.into_iter().chain(sample).collect()), secrets)
}

fn check_files(
    files: impl Iterator<Item = Result<Rendered, ExistingError>>,
    secrets: &Secrets,
) -> Result<(), ExistingError> {
    let (identity, others) = (secrets.identity(), secrets.other_fingerprints());
    for file in files {
        let Rendered { path, identity: found, .. } = file?;
        if let Some(mismatch) = identity.mismatch(&found.without(&others)) {
            return Err(ExistingError::OtherCluster { path, mismatch });
        }
    }
    Ok(())
}

/// Reads every file with an identity in the output directory of `render`, including those of nodes that the cluster
/// file no longer lists.
///
/// The files are read one node at a time, because each seed lists all nodes: together they need quadratic memory.
pub fn read_all(
    directory: &Path,
) -> Result<impl Iterator<Item = Result<Rendered, ExistingError>> + use<>, ExistingError> {
    Ok(read_with_kubeconfig(directory, all_nodes(directory)?))
}

fn all_nodes(directory: &Path) -> Result<Vec<PathBuf>, ExistingError> {
    Ok([nodes(directory)?, nodes(&directory.join(VSPHERE))?].concat())
}

fn read_with_kubeconfig(
    directory: &Path,
    nodes: Vec<PathBuf>,
) -> impl Iterator<Item = Result<Rendered, ExistingError>> + use<> {
    let kubeconfig = Some(directory.join(KUBECONFIG)).filter(|path| may_exist(path));
    nodes.into_iter().flat_map(|node| read_node(&node)).chain(kubeconfig.map(|path| read(&path)))
}

/// Reads the files of one node's seed.
pub fn read_node(directory: &Path) -> Vec<Result<Rendered, ExistingError>> {
    let mut all: Vec<_> = seed_files(directory).map(|path| read(&path)).collect();
    // An operator may have rebuilt the disk from the other files in another format, such as ISO 9660.
    if all.iter().any(Result::is_ok) {
        all.retain(
            |file| !matches!(file, Err(ExistingError::Unreadable { path, .. }) if path.ends_with(DISK)),
        );
    }
    all
}

/// Reads one file. Its name determines the format; any other name is read as a role file.
pub fn read(path: &Path) -> Result<Rendered, ExistingError> {
    let bytes = input_file::read(path, MAX_FILE_BYTES).map_err(|error| unreadable(path, error))?;
    // Parser errors are dropped, because they may quote a key.
    let damaged = || unreadable(path, "the file is corrupt or was not written by `kindling render`");
    let mut identity = Identity::default();
    let text = match path.file_name().and_then(|name| name.to_str()) {
        Some(KUBECONFIG) => {
            let kubeconfig = Kubeconfig::parse(&String::from_utf8_lossy(&bytes)).map_err(|_| damaged())?;
            identity.add(Part::Ca, &kubeconfig.ca);
            return Ok(Rendered { path: path.to_path_buf(), identity, role: toml::Table::new() });
        }
        Some(USER_DATA) => role_in_user_data(&bytes),
        Some(DISK) => user_data_on_disk(bytes).ok().and_then(|bytes| role_in_user_data(&bytes)),
        Some(GUESTINFO) => decode_base64(&bytes).and_then(|bytes| role_in_user_data(&bytes)),
        _ => String::from_utf8(bytes).ok(),
    };
    let role: toml::Table = text.and_then(|text| text.parse().ok()).ok_or_else(damaged)?;
    for part in Part::ALL {
        for pem in part.keys().into_iter().filter_map(|key| role.get("pki")?.get(key)?.as_str()) {
            identity.add(part, pem);
        }
    }
    identity.get(Part::Ca).ok_or_else(damaged)?;
    Ok(Rendered { path: path.to_path_buf(), identity, role })
}

/// Moves the output of previous renders into a new directory inside `directory`, and returns its path.
pub fn move_to_backup(directory: &Path, now: OffsetDateTime) -> Result<PathBuf, FileError> {
    let failed = |path: &Path, source| FileError::Io { path: path.to_path_buf(), source };
    let mut entries = subdirectories(directory).map_err(|error| failed(directory, error))?;
    entries.retain(|path| {
        seed_files(path).next().is_some() || HYPERVISORS.iter().any(|name| path.ends_with(name))
    });
    entries.extend(
        [KUBECONFIG, CREDENTIAL, INVENTORY]
            .into_iter()
            .map(|name| directory.join(name))
            .filter(|path| may_exist(path)),
    );
    move_entries(directory, entries, now)
}

/// Moves the seeds that sign with other keys than `secrets` to a backup, and returns its path if there were any.
pub fn move_outdated(
    directory: &Path,
    secrets: &Secrets,
    now: OffsetDateTime,
) -> Result<Option<PathBuf>, CliError> {
    let (identity, signers, mut entries) = (secrets.identity(), secrets.key_set().signers, BTreeSet::new());
    for Rendered { path, identity: found, role } in read_all(directory)?.flatten() {
        let node_api = role.get("node_api").and_then(|it| fingerprint(it.get("ca")?.as_str()?));
        let is_outdated =
            identity.mismatch(&found).is_some() || node_api.is_some_and(|it| !signers.contains(&it));
        if is_outdated && !path.ends_with(KUBECONFIG) {
            entries.extend(path.ancestors().find(|it| it.parent() == Some(directory)).map(Path::to_owned));
        }
    }
    Ok((!entries.is_empty()).then(|| move_entries(directory, Vec::from_iter(entries), now)).transpose()?)
}

fn move_entries(directory: &Path, entries: Vec<PathBuf>, now: OffsetDateTime) -> Result<PathBuf, FileError> {
    let time = now.format(format_description!("[year][month][day]T[hour][minute][second]Z"));
    // No node name has an underscore, so the backup is never mistaken for a seed.
    let name = format!("replaced_{}", time.expect("a date with an offset has all these fields"));
    let mut backup = directory.join(&name);
    for n in 2.. {
        if !may_exist(&backup) {
            break;
        }
        backup = directory.join(format!("{name}_{n}"));
    }
    files::create_private_directory(&backup)?;
    for entry in entries {
        let target = backup.join(entry.file_name().expect("a directory entry has a name"));
        fs::rename(&entry, target).map_err(|source| FileError::Io { path: entry, source })?;
    }
    Ok(backup)
}

fn nodes(directory: &Path) -> Result<Vec<PathBuf>, ExistingError> {
    subdirectories(directory).map_err(|error| unreadable(directory, error))
}

/// The subdirectories whose name a node could have, sorted.
fn subdirectories(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_node = entry.file_name().to_str().is_some_and(|name| name.parse::<DnsName>().is_ok());
        paths.extend(Some(entry.path()).filter(|path| is_node && !path.is_file()));
    }
    paths.sort();
    Ok(paths)
}

fn seed_files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    [ROLE, USER_DATA, DISK, GUESTINFO]
        .into_iter()
        .map(|name| directory.join(name))
        .filter(|path| may_exist(path))
}

fn may_exist(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| is_missing(&error))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn user_data_on_disk(disk: Vec<u8>) -> io::Result<Vec<u8>> {
    let volume = fatfs::FileSystem::new(Cursor::new(disk), fatfs::FsOptions::new())?;
    let mut bytes = Vec::new();
    volume.root_dir().open_file(USER_DATA)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn role_in_user_data(bytes: &[u8]) -> Option<String> {
    let user_data = UserData::parse(bytes).ok()?;
    let content = |path: &str| String::from_utf8(user_data.file(path)?).ok();
    Some(format!("{}\n[node_api]\n{}", content(ROLE_FILE)?, content(NODE_API_FILE).unwrap_or_default()))
}
