//! The state directory of a local cluster: the plan, and a directory for each node with its disk and its console log.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::UpError;
use super::plan::UpPlan;
use crate::client::connector::local::{self, MARK, STATE};
use crate::project::cluster_file::Cluster;
use crate::project::directory::{ClusterDirectory, LOCAL_STATE};
use host::atomic;

/// The symbolic link in a state directory that points back to the cluster directory's link.
const BACK_LINK: &str = "linked-from";
/// The file in a node's directory that holds its [`PowerOn`].
const POWER_ON: &str = "power-on.json";

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct State {
    pub plan: UpPlan,
    /// The port on 127.0.0.1 that forwards to the API.
    pub port: u16,
}

/// The time of a node's last power-on, and the length of its console log at that time.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PowerOn {
    /// Seconds since the epoch.
    pub at: f64,
    pub console: u64,
}

/// The state directory. Its path is absolute.
#[derive(Debug, Clone)]
pub struct StateDirectory {
    root: PathBuf,
}

pub type Lock = host::file_lock::FileLock;

impl StateDirectory {
    /// Returns the state directory of the cluster in `file`: the one that exists, or a new one in the current directory.
    pub fn default_path(cluster: &Cluster, file: &Path) -> PathBuf {
        let here = Path::new(LOCAL_STATE).join(cluster.name.as_str());
        let linked = ClusterDirectory::of(file).local_link(&cluster.name).canonicalize();
        linked.ok().filter(|_| !here.exists()).unwrap_or(here)
    }

    /// Lets the commands that read `file` find this directory.
    pub fn link_from(&self, cluster: &Cluster, file: &Path) -> std::io::Result<()> {
        let directory = ClusterDirectory::of(file);
        let (link, [own, _]) = (directory.local_link(&cluster.name), directory.local_states(&cluster.name));
        let _ = fs::remove_file(&link);
        if own.canonicalize().is_ok_and(|it| it == self.root) {
            return Ok(());
        }
        fs::create_dir_all(atomic::directory_of(&link))?;
        symlink(&self.root, &link)?;
        let _ = fs::remove_file(self.root.join(BACK_LINK));
        symlink(std::path::absolute(&link)?, self.root.join(BACK_LINK))
    }

    /// Removes the link of the cluster in `file` if its state directory no longer exists.
    pub fn remove_dangling_link(cluster: &Cluster, file: &Path) {
        let link = ClusterDirectory::of(file).local_link(&cluster.name);
        if link.try_exists().is_ok_and(|exists| !exists) {
            remove_link(&link);
        }
    }

    /// Opens an existing state directory.
    pub fn open(path: &Path) -> Result<Option<Self>, UpError> {
        let root = match fs::canonicalize(path) {
            Ok(root) => root,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(UpError::file("open", path, &error)),
        };
        if !root.join(MARK).exists() {
            return Err(UpError::new(
                format!("{} is not a `kindling up` state directory", root.display()),
                "pass --state with a directory that does not exist yet, or with the directory that `kindling up` created",
            ));
        }
        Ok(Some(Self { root }))
    }

    /// Opens or creates a state directory. Its mode is 0700, because it holds the nodes' disks and seeds.
    pub fn make(path: &Path) -> Result<Self, UpError> {
        let failed = |error: std::io::Error| UpError::file("create", path, &error);
        let empty = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
        if !path.exists() || empty {
            DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed)?;
            fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o700)).map_err(failed)?;
            fs::write(path.join(MARK), "").map_err(failed)?;
        }
        crate::project::gitignore::add(path);
        let state_directory = Self::open(path)?.ok_or_else(|| failed(ErrorKind::NotFound.into()))?;
        // QEMU's drive options, mount's overlay options and nspawn's bind mounts have no common way to quote these.
        let text = state_directory.root.to_string_lossy();
        if let Some(bad) = text.chars().find(|c| matches!(c, ',' | ':' | '\\' | '"' | '\n' | '\u{fffd}')) {
            return Err(UpError::new(
                format!(
                    "the state directory path {text} contains {bad:?}, which is not allowed in QEMU and mount options"
                ),
                "pass a different directory with --state",
            ));
        }
        Ok(state_directory)
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn nodes(&self) -> PathBuf {
        self.root.join("nodes")
    }

    pub fn node(&self, name: &str) -> PathBuf {
        self.nodes().join(name)
    }

    /// This file exists from `kindling node remove` until the node's next power-on.
    pub fn removal_marker(&self, name: &str) -> PathBuf {
        self.node(name).join("removed")
    }

    pub fn is_removed(&self, name: &str) -> bool {
        self.removal_marker(name).exists()
    }

    /// Whether the node's present system disk has ever been powered on.
    pub fn has_booted(&self, name: &str) -> bool {
        self.node(name).join(POWER_ON).exists()
    }

    pub fn console(&self, name: &str) -> PathBuf {
        self.node(name).join("console.log")
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.root.join("admin.conf")
    }

    /// A short ID that is unique among this host's state directories. The names of network namespaces and control
    /// groups contain it.
    pub fn id(&self) -> String {
        local::id_of(&self.root)
    }

    /// Acquires the lock. `None` if another process holds it.
    pub fn try_lock(&self) -> Result<Option<Lock>, UpError> {
        let path = self.root.join("lock");
        Lock::acquire(&path, Duration::ZERO).map_err(|error| UpError::file("open", &path, &error))
    }

    /// Acquires the lock. A process holds it while it creates, starts or stops nodes, but not while `up` waits.
    pub fn lock(&self) -> Result<Lock, UpError> {
        self.try_lock()?.ok_or_else(|| {
            UpError::new(
                format!("the state directory {} is locked: another kindling process is starting or stopping its nodes", self.root.display()),
                "wait for that process to finish, then retry",
            )
        })
    }

    /// Reads the state. `None` if nothing was ever started, or if a crash has left no complete file.
    pub fn read(&self) -> Option<State> {
        serde_json::from_slice(&fs::read(self.root.join(STATE)).ok()?).ok()
    }

    pub fn write(&self, state: &State) -> Result<(), UpError> {
        let text = serde_json::to_string_pretty(state).expect("the state is serializable as JSON");
        self.write_file(&self.root.join(STATE), text.as_bytes())
    }

    /// Writes a file atomically, with mode 0600.
    pub fn write_file(&self, path: &Path, bytes: &[u8]) -> Result<(), UpError> {
        let directory = fs::create_dir_all(atomic::directory_of(path));
        directory
            .and_then(|()| atomic::write(path, bytes, 0o600))
            .map_err(|error| UpError::file("write", path, &error))
    }

    pub fn create_directory(&self, path: &Path) -> Result<(), UpError> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
            .map_err(|error| UpError::file("create", path, &error))
    }

    pub fn note_power_on(&self, name: &str) -> Result<(), UpError> {
        let marker = self.removal_marker(name);
        if marker.exists() {
            fs::remove_file(&marker).map_err(|error| UpError::file("remove", &marker, &error))?;
        }
        let console = fs::metadata(self.console(name)).map_or(0, |m| m.len());
        let note = PowerOn { at: wall_clock().as_secs_f64(), console };
        let text = serde_json::to_string(&note).expect("a power-on record is serializable as JSON");
        self.write_file(&self.node(name).join(POWER_ON), text.as_bytes())
    }

    pub fn power_on(&self, name: &str) -> Option<PowerOn> {
        serde_json::from_slice(&fs::read(self.node(name).join(POWER_ON)).ok()?).ok()
    }

    /// Removes the directory with its content, and `.kindling` if that is then empty.
    pub fn remove(&self) -> Result<(), UpError> {
        // The mark goes last, so that a removal that was cut short can be repeated.
        let failed = |error: std::io::Error| UpError::file("remove", &self.root, &error);
        let link = fs::read_link(self.root.join(BACK_LINK));
        if let Some(link) = link.ok().filter(|link| fs::read_link(link).is_ok_and(|it| it == self.root)) {
            remove_link(&link);
        }
        for entry in fs::read_dir(&self.root).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.file_name() == MARK {
                continue;
            }
            let is_directory = entry.file_type().map_err(failed)?.is_dir();
            let removed =
                if is_directory { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) };
            removed.map_err(|error| UpError::file("remove", &entry.path(), &error))?;
        }
        fs::remove_dir_all(&self.root).map_err(failed)?;
        if let Some(parent) = self.root.parent().filter(|p| p.ends_with(LOCAL_STATE)) {
            // This fails, as intended, if the directory has other clusters.
            let _ = fs::remove_dir(parent);
        }
        Ok(())
    }
}

/// Also removes the link's directory if it is then empty.
fn remove_link(link: &Path) {
    let _ = fs::remove_file(link).and_then(|()| fs::remove_dir(atomic::directory_of(link)));
}

/// The time since the epoch.
pub fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
