//! Finds the cluster file and the admin kubeconfig for the commands that call the Kubernetes API.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::ClusterFile;
use crate::client::connector;
use crate::client::kubernetes::{self, AdminKey};
use crate::client::node_api::Fleet;
use crate::client::rollout::session::Session;
use crate::console::{self, Console};
use crate::health::Observer;
use crate::project::cluster_file::Cluster;
use crate::project::directory::CLUSTER_FILE;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use host::api::kubeconfig::Kubeconfig;
use host::error::StepError;
use host::kube::Kube;
use model::error::{CliError, Exit};
use model::paths::ROLE_FILE;
use model::role::RoleFile;

#[derive(Debug, Clone, clap::Args)]
pub struct ClusterAccess {
    #[command(flatten)]
    pub file: ClusterFile,
    /// The admin kubeconfig [default: that of `kindling operator login`, seeds/admin.conf or $KUBECONFIG]
    #[arg(long, value_name = "FILE", global = true)]
    pub kubeconfig: Option<PathBuf>,
}

/// Whether this process runs on a workstation, in a directory with a cluster file.
pub fn in_cluster_directory() -> bool {
    Path::new(CLUSTER_FILE).exists() && !Path::new(ROLE_FILE).exists()
}

pub fn is_cluster_file(path: &Path) -> bool {
    path.is_file()
        && host::input_file::read_text(path).is_ok_and(|text| RoleFile::is_in(&text) == Some(false))
}

impl ClusterAccess {
    /// Whether the command line has `--cluster` or `--kubeconfig`.
    pub fn is_given(&self) -> bool {
        self.file.is_given() || self.kubeconfig.is_some()
    }

    /// Loads the kubeconfig, and the cluster file unless it is the default one and missing.
    pub fn load(&self) -> Result<(Kubeconfig, Option<Cluster>), CliError> {
        let cluster = self.file.load_optional()?;
        let path = self.kubeconfig_path(std::env::var_os("KUBECONFIG"))?;
        log::debug!("using the kubeconfig {}", path.display());
        let config = Kubeconfig::read(&path)?;
        connector::use_kubeconfig(&path, config.proxy.as_ref())?;
        Ok((config, cluster))
    }

    /// Connects for a check of a command that otherwise needs only the node API.
    pub fn connect(&self) -> Result<Kube, StepError> {
        let (config, cluster) = self.load().map_err(|error| {
            StepError::permanent(error.cause(), "pass this cluster's admin kubeconfig with --kubeconfig")
        })?;
        kubernetes::connect(&config, cluster.as_ref())
    }

    /// Returns the observer for a command that also works without a kubeconfig. It ignores `$KUBECONFIG`, whose cluster
    /// may be another one.
    pub fn observer<'f>(&self, fleet: &'f Fleet) -> Observer<'f> {
        let has_own = self.kubeconfig.is_some() || self.file.directory().kubeconfig().exists();
        let loaded = has_own.then(|| self.load()).and_then(|result| {
            result
                .inspect_err(|error| {
                    console::warn(format!("continuing without the kubeconfig: {}", error.cause()))
                })
                .ok()
        });
        Observer::new(loaded.map(|(config, _)| config), None, Some(fleet))
    }

    /// Connects to the endpoint, or to any control plane node.
    pub fn session(&self, json: bool) -> Result<(Session, Option<Cluster>), CliError> {
        let (config, cluster) = self.load()?;
        let kube = kubernetes::connect(&config, cluster.as_ref())?;
        let durations = cluster.as_ref().map(|it| self.file.directory().durations(&it.name));
        let mut key = AdminKey::of(config.clone());
        key.use_secrets_if_needed(|| {
            let file = SecretsFile::new(&self.file.directory().secrets(), None);
            Some(Secrets::load_with(&file, None, OffsetDateTime::now_utc(), Expired::All).ok()?.0)
        });
        Ok((Session { kube, key, config, console: Console { json }, durations }, cluster))
    }

    /// The rendered kubeconfig takes precedence over `$KUBECONFIG`: that variable often selects another cluster, and the
    /// cluster file must not be combined with it by accident.
    fn kubeconfig_path(&self, variable: Option<OsString>) -> Result<PathBuf, CliError> {
        if let Some(path) = &self.kubeconfig {
            return Ok(path.clone());
        }
        let rendered = self.file.directory().kubeconfig();
        if rendered.try_exists().unwrap_or(true) {
            return Ok(rendered);
        }
        let listed = variable.iter().flat_map(std::env::split_paths);
        match listed.filter(|path| !path.as_os_str().is_empty()).collect::<Vec<_>>().as_slice() {
            [] => Ok(rendered),
            [path] => {
                eprintln!("kindling: using the kubeconfig in $KUBECONFIG: {}", path.display());
                Ok(path.clone())
            }
            _ => Err(CliError::new(
                Exit::Config,
                "$KUBECONFIG lists several files, which Kindling does not merge",
                "pass the cluster's admin kubeconfig with --kubeconfig",
            )),
        }
    }
}
