//! The cluster directory: the default path of every file that belongs to a cluster, and the lock on those files.
//!
//! The cluster directory contains the cluster file. If that directory has neither secrets nor seeds, the current
//! directory provides them.

pub mod issued;
mod lock;
pub mod restore_attempt;
pub mod seen;
pub mod versions;

use std::path::{Path, PathBuf};

use super::files::{self, FileError};
pub use lock::Lock;
use model::role::types::{ClusterName, DnsName};
use restore_attempt::RestoreAttempt;

pub const CLUSTER_FILE: &str = "cluster.toml";
pub const SECRETS_FILE: &str = "secrets.toml";
pub const SEALED_SECRETS_FILE: &str = "secrets.toml.age";
pub const SEEDS: &str = "seeds";
/// The admin kubeconfig in the seeds directory.
pub const KUBECONFIG: &str = "admin.conf";
/// The administrator's node API credential in the seeds directory.
pub const CREDENTIAL: &str = "admin.pem";
pub const INVENTORY: &str = "inventory.json";
/// The directory for what Kindling records on this workstation, such as the disks of a local cluster.
pub const LOCAL_STATE: &str = ".kindling";
const OPERATORS: &str = "operators";
const ISSUED: &str = "issued";
/// The symbolic links in [`LOCAL_STATE`] to the credential and the kubeconfig of `kindling operator login`.
const LOGIN: [&str; 2] = ["login.pem", "login.conf"];

#[derive(Debug, Clone)]
pub struct ClusterDirectory {
    /// The directory that contains the cluster file. Empty for the current directory.
    own: PathBuf,
    /// The directory that contains the seeds and the credentials: `own`, or the current directory.
    home: PathBuf,
}

impl ClusterDirectory {
    pub fn of(cluster_file: &Path) -> Self {
        let parent = cluster_file.parent().unwrap_or(Path::new(""));
        let is_current = parent.canonicalize().is_ok_and(|it| Path::new(".").canonicalize().ok() == Some(it));
        let own = if is_current { PathBuf::new() } else { parent.to_owned() };
        let is_home = if own.as_os_str().is_empty() || own.join(SEEDS).exists() {
            true
        } else if has_secrets(&own) {
            // Earlier releases wrote the seeds into the current directory.
            Path::new(CLUSTER_FILE).exists() || !Path::new(SEEDS).exists()
        } else {
            has_seeds_of_another_cluster(cluster_file)
        };
        Self { home: if is_home { own.clone() } else { PathBuf::new() }, own }
    }

    /// Returns the default secrets file. `secrets.toml.age` may stand in for it.
    pub fn secrets(&self) -> PathBuf {
        if has_secrets(&self.own) { &self.own } else { &self.home }.join(SECRETS_FILE)
    }

    /// Returns the secrets file in the current directory, if the cluster directory has a different one.
    pub fn competing_secrets(&self) -> Option<PathBuf> {
        let is_elsewhere = !self.own.as_os_str().is_empty() && has_secrets(&self.own);
        (is_elsewhere && has_secrets(Path::new(""))).then(|| SECRETS_FILE.into())
    }

    pub fn seeds(&self) -> PathBuf {
        self.home.join(SEEDS)
    }

    /// Returns the directory for new seeds. A script that passes both input files expects the first seeds in its
    /// current directory, unless that directory belongs to another cluster file.
    pub fn seeds_to_write(&self, is_secrets_given: bool) -> PathBuf {
        let is_script = is_secrets_given && !self.seeds().exists() && !Path::new(CLUSTER_FILE).exists();
        if is_script { SEEDS.into() } else { self.seeds() }
    }

    /// Returns the default kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        let [_, link] = self.login();
        if link.is_symlink() { link } else { self.seeds().join(KUBECONFIG) }
    }

    /// Returns the default credential for the node API.
    pub fn credential(&self) -> PathBuf {
        let [link, _] = self.login();
        if link.is_symlink() { link } else { self.seeds().join(CREDENTIAL) }
    }

    fn login(&self) -> [PathBuf; 2] {
        LOGIN.map(|name| self.home.join(LOCAL_STATE).join(name))
    }

    /// Makes an operator's credential and kubeconfig in [`Self::operators`] the defaults.
    pub fn log_in(&self, name: &DnsName) -> Result<(), FileError> {
        files::create_private_directory(&self.home.join(LOCAL_STATE))?;
        for link in self.login() {
            let target = format!("../{OPERATORS}/{name}.{}", link.extension().unwrap_or_default().display());
            let removed = if link.is_symlink() { std::fs::remove_file(&link) } else { Ok(()) };
            removed.and_then(|()| std::os::unix::fs::symlink(target, &link)).map_err(files::failed(&link))?;
        }
        Ok(())
    }

    pub fn issued(&self) -> issued::Records {
        issued::Records(self.own.join(ISSUED))
    }

    /// Returns the file that records what this directory has seen of the cluster.
    fn seen(&self, cluster: &ClusterName) -> PathBuf {
        self.own.join(LOCAL_STATE).join(format!("{cluster}.seen.json"))
    }

    /// Returns the file that records how long the steps of the last upgrade took.
    pub fn durations(&self, cluster: &ClusterName) -> PathBuf {
        self.own.join(LOCAL_STATE).join(format!("{cluster}.durations.json"))
    }

    pub fn restore_attempt(&self, cluster: &ClusterName) -> RestoreAttempt {
        RestoreAttempt(self.own.join(LOCAL_STATE).join(format!("{cluster}.restore.json")))
    }

    /// Returns the symbolic link to a local cluster's state directory, which `kindling up` creates for `--state`.
    pub fn local_link(&self, cluster: &ClusterName) -> PathBuf {
        self.own.join(LOCAL_STATE).join(format!("{cluster}.local"))
    }

    /// Returns the paths at which a local cluster's state directory needs no such link.
    pub fn local_states(&self, cluster: &ClusterName) -> [PathBuf; 2] {
        [&self.own, &self.home].map(|directory| directory.join(LOCAL_STATE).join(cluster.as_str()))
    }

    pub fn operators(&self) -> PathBuf {
        self.home.join(OPERATORS)
    }
}

fn has_secrets(directory: &Path) -> bool {
    [SECRETS_FILE, SEALED_SECRETS_FILE].iter().any(|name| directory.join(name).exists())
}

/// Whether the seeds in the current directory were rendered for a cluster with another name than `cluster_file` has.
fn has_seeds_of_another_cluster(cluster_file: &Path) -> bool {
    let names = || {
        let read = |path: &Path| host::input_file::read_text(path).ok();
        let kubeconfig: serde_json::Value =
            model::text::yaml::read(&read(&Path::new(SEEDS).join(KUBECONFIG))?).ok()?;
        // A pipe can be read only once.
        let file: toml::Table = read(Some(cluster_file).filter(|it| it.is_file())?)?.parse().ok()?;
        Some(kubeconfig["current-context"].as_str()? != file.get("name")?.as_str()?)
    };
    names() == Some(true)
}
