//! The flags that select the files of a cluster directory.

use std::path::{Path, PathBuf};

use crate::client::connector;
use crate::console;
use crate::project::cluster_file::{self, Cluster};
use crate::project::directory::{CLUSTER_FILE, ClusterDirectory, SECRETS_FILE};
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use crate::project::seeds::hypervisor::Origin;
use model::error::{CliError, Exit};
use model::text::input::Report;

/// What every command gets.
pub struct Context {
    /// The value of `--age-identity`.
    pub age_identity: Option<PathBuf>,
    /// The whole command line, for the man pages.
    pub command_line: fn() -> clap::Command,
    /// A tar archive of the scripts and files that bake the image.
    pub image_sources: &'static [u8],
}

impl Context {
    pub fn secrets(&self, path: &Path) -> SecretsFile {
        SecretsFile::new(path, self.age_identity.clone())
    }
}

#[derive(Debug, Clone, clap::Args)]
pub struct ClusterFile {
    /// The cluster file [default: cluster.toml]
    #[arg(long, value_name = "FILE", global = true)]
    cluster: Option<Option<PathBuf>>,
}

impl ClusterFile {
    /// Whether the command line has `--cluster`, with or without a file.
    pub fn is_given(&self) -> bool {
        self.cluster.is_some()
    }

    /// The file on the command line, if any.
    pub fn named(&self) -> Option<&Path> {
        self.cluster.as_ref()?.as_deref()
    }

    pub fn path(&self) -> &Path {
        self.named().unwrap_or(Path::new(CLUSTER_FILE))
    }

    pub fn directory(&self) -> ClusterDirectory {
        ClusterDirectory::of(self.path())
    }

    /// Loads the file for a command that can work without it. Only the default file may be missing.
    pub fn load_optional(&self) -> Result<Option<Cluster>, Report> {
        let is_missing =
            self.path().symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound);
        if is_missing && self.named().is_none() {
            return Ok(None);
        }
        self.load_for_access().map(Some)
    }

    /// Loads the file for a command that only connects to the cluster.
    pub fn load_for_access(&self) -> Result<Cluster, Report> {
        let (cluster, _) = cluster_file::load_for_access(self.path())?;
        connector::use_cluster(&cluster, self.path());
        Ok(cluster)
    }
}

/// The flag of the commands that read secrets. They receive its value in the [`Context`].
#[derive(Debug, Clone, clap::Args)]
pub struct AgeIdentity {
    /// The age identity that decrypts secrets.toml.age [default: the file in $KINDLING_AGE_IDENTITY]
    #[arg(long, value_name = "FILE")]
    age_identity: Option<PathBuf>,
}

impl AgeIdentity {
    /// Returns the value that the command line passes to any of its subcommands.
    pub fn of(matches: &clap::ArgMatches) -> Option<PathBuf> {
        let mut levels = std::iter::successors(Some(matches), |it| Some(it.subcommand()?.1));
        levels.find_map(|it| it.try_get_one::<PathBuf>("age_identity").ok()?.cloned())
    }
}

#[derive(Debug, Clone, clap::Args)]
pub struct SecretsFlags {
    /// The secrets file [default: secrets.toml or secrets.toml.age in the cluster directory]
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    identity: AgeIdentity,
}

impl SecretsFlags {
    pub fn is_given(&self) -> bool {
        self.secrets.is_some()
    }

    /// Returns the files that the script of `--target` must pass to `kindling deploy`.
    pub fn origin(&self, cluster: &ClusterFile, kubeconfig: Option<&Path>) -> Origin {
        Origin::new(&[
            ("--cluster", Some(cluster.path())),
            ("--secrets", self.secrets.as_deref()),
            ("--age-identity", self.identity.age_identity.as_deref()),
            ("--kubeconfig", kubeconfig),
        ])
    }

    /// Returns the file on the command line, or the one in `directory`.
    pub fn file_in(&self, cx: &Context, directory: &ClusterDirectory) -> SecretsFile {
        cx.secrets(&self.secrets.clone().unwrap_or_else(|| directory.secrets()))
    }

    /// Like [`Self::file_in`], but fails if the current directory has the secrets of another cluster. Earlier releases
    /// used those secrets, so the operator may mean either file.
    pub fn unambiguous_file(
        &self,
        cx: &Context,
        directory: &ClusterDirectory,
    ) -> Result<SecretsFile, CliError> {
        let file = self.file_in(cx, directory);
        let Some(other) = directory.competing_secrets().filter(|_| !self.is_given()) else { return Ok(file) };
        let other = cx.secrets(&other);
        let identity = |file: &SecretsFile| {
            Secrets::load_with(file, None, time::OffsetDateTime::now_utc(), Expired::All)
                .map(|it| it.0.identity())
        };
        if identity(&other).ok() == Some(identity(&file)?) {
            return Ok(file);
        }
        Err(CliError::new(
            Exit::Config,
            format!(
                "{} and {} in the current directory are not the secrets of the same cluster; nothing was changed",
                file.path().display(),
                other.path().display()
            ),
            format!(
                "pass --secrets {}, or run the command in the directory of the cluster file",
                file.path().display()
            ),
        ))
    }

    /// Returns the file for a command that has no cluster file.
    pub fn file(&self, cx: &Context) -> SecretsFile {
        cx.secrets(self.secrets.as_deref().unwrap_or(Path::new(SECRETS_FILE)))
    }
}

#[derive(Debug, clap::Args)]
pub struct Inputs {
    #[command(flatten)]
    pub cluster_file: ClusterFile,
    #[command(flatten)]
    pub secrets_file: SecretsFlags,
}

impl Inputs {
    pub fn secrets(&self, cx: &Context) -> Result<SecretsFile, CliError> {
        self.secrets_file.unambiguous_file(cx, &self.cluster_file.directory())
    }

    pub fn load(&self, cx: &Context, expired: Expired) -> Result<(Cluster, Secrets), CliError> {
        load_inputs(self.cluster_file.path(), &self.secrets(cx)?, expired)
    }
}

/// Loads both files and prints their warnings. The error lists every problem in both.
pub fn load_inputs(
    cluster_file: &Path,
    secrets_file: &SecretsFile,
    expired: Expired,
) -> Result<(Cluster, Secrets), CliError> {
    load_inputs_by(cluster_file::load_for_maintenance, cluster_file, secrets_file, expired)
}

/// Like [`load_inputs`], with another function that loads the cluster file.
pub fn load_inputs_by(
    load: impl FnOnce(&Path) -> Result<(Cluster, Report), Report>,
    cluster_file: &Path,
    secrets_file: &SecretsFile,
    expired: Expired,
) -> Result<(Cluster, Secrets), CliError> {
    let cluster = load(cluster_file);
    let known = cluster.as_ref().ok().map(|(cluster, _)| cluster);
    let secrets = Secrets::load_with(secrets_file, known, time::OffsetDateTime::now_utc(), expired);
    match (cluster, secrets) {
        (Ok((cluster, warnings)), Ok((secrets, more))) => {
            for report in [warnings, more].iter().filter(|report| !report.problems.is_empty()) {
                eprintln!("{report}");
            }
            connector::use_cluster(&cluster, cluster_file);
            Ok((cluster, secrets))
        }
        (cluster, secrets) => {
            Err(CliError::InvalidFiles([cluster.err(), secrets.err()].into_iter().flatten().collect()))
        }
    }
}

/// Selects a cluster that `kindling up` runs on this host.
#[derive(Debug, clap::Args)]
pub struct LocalCluster {
    #[command(flatten)]
    pub file: ClusterFile,
    /// The state directory of `kindling up`, with the disks, logs and kubeconfig [default: .kindling/CLUSTER]
    #[arg(long, value_name = "DIRECTORY")]
    pub state: Option<PathBuf>,
}

impl LocalCluster {
    /// With `--state`, the cluster file is not needed. A cluster whose file was deleted can therefore still be stopped.
    pub fn warn_if_unused_file_is_missing(&self) {
        if let (Some(file), Some(state)) = (self.file.named().filter(|file| !file.exists()), &self.state) {
            console::warn(format!(
                "{} does not exist; using the cluster in {}",
                file.display(),
                state.display()
            ));
        }
    }
}
