//! Implements `kindling secrets`.

mod identity;
mod keys;

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use crate::client::ledger::Fetched;
use crate::commands::flags::{ClusterFile, Context, SecretsFlags};
use crate::console;
use crate::project::directory::seen::Seen;
use crate::project::directory::{KUBECONFIG, SEEDS};
use crate::project::recover;
use crate::project::secrets::kubeconfig;
use crate::project::secrets::node_api::NodeApiSecrets;
use crate::project::secrets::sealed::{self, SecretsFile};
use crate::project::secrets::{Expired, Secrets, change};
use keys::{DestroyOptions, FetchOptions};
use model::error::{CliResult, Exit};
use model::role::encryption::Key;
use model::text::input::Report;
use model::text::output::DRY_RUN;
use model::text::shell;

#[derive(clap::Args)]
pub(super) struct Recipients {
    /// Encrypt the secrets into secrets.toml.age for this age recipient; may be repeated
    #[arg(long, value_name = "AGE1")]
    age_recipient: Vec<String>,
    /// Like --age-recipient, for each line of a file
    #[arg(long, value_name = "FILE")]
    age_recipients_file: Vec<PathBuf>,
}

impl Recipients {
    pub(super) fn read(&self) -> Result<Vec<String>, Report> {
        let recipients = sealed::recipients(&self.age_recipient, &self.age_recipients_file)?;
        sealed::check_readable(&recipients).map(|()| recipients)
    }
}

#[derive(clap::Subcommand)]
pub enum SecretsCommand {
    /// Replace the bootstrap token and the admin certificate, which expire
    Renew(ChangeOptions),
    /// Replace the bootstrap token, the admin certificate and the passwords; the CAs stay
    Rotate(ChangeOptions),
    /// Replace the CAs, the service account key or the node API's secret of a running cluster, or renew the CA certificates
    RotateIdentity(Box<identity::Options>),
    /// Add a new key for encrypting Secrets at rest; the previous keys stay, for earlier snapshots
    RotateEncryptionKey(ChangeOptions),
    /// Add the encryption keys, operators, revocations and passwords that the cluster has and the secrets file lacks
    Fetch(FetchOptions),
    /// Permanently remove a retired encryption key from the cluster and from the secrets file
    DestroyEncryptionKey(DestroyOptions),
    /// Add the keys of the node API to a secrets file from an earlier release
    AddNodeApi(ChangeOptions),
    /// Recreate a lost secrets.toml from the seed of a control plane node, and from the running cluster
    Recover(RecoverOptions),
}

#[derive(clap::Args)]
pub struct ChangeOptions {
    #[command(flatten)]
    secrets_file: SecretsFlags,
    /// Check the secrets file; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args)]
pub struct RecoverOptions {
    /// The seeds directory, one control plane seed (its directory or one of its files), or a copy of kubeadm's PKI directory [default: seeds in the cluster directory]
    #[arg(long, value_name = "PATH")]
    from: Option<PathBuf>,
    /// The file to create; an existing file is never overwritten [default: secrets.toml in the cluster directory]
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    cluster_file: ClusterFile,
    /// Contact no node; the file then lacks the keys and operators that were added after the seeds were rendered
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    recipients: Recipients,
    /// Check that the secrets can be recovered; change nothing
    #[arg(long)]
    dry_run: bool,
}

/// Prints the result of a dry run.
pub(super) fn would(action: &str, paths: &[&Path]) -> CliResult {
    paths.iter().for_each(|path| println!("would {action} {}", path.display()));
    println!("{DRY_RUN}");
    Ok(Exit::Done)
}

impl SecretsCommand {
    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::Renew(options) => renew(&options.secrets_file.file(cx), options.dry_run),
            Self::Rotate(options) => rotate(&options.secrets_file.file(cx), options.dry_run),
            Self::AddNodeApi(options) => add_node_api(&options.secrets_file.file(cx), options.dry_run),
            Self::RotateEncryptionKey(options) => {
                rotate_encryption_key(&options.secrets_file.file(cx), options.dry_run)
            }
            Self::RotateIdentity(options) => options.run(cx),
            Self::Fetch(options) => options.run(cx),
            Self::DestroyEncryptionKey(options) => options.run(cx),
            Self::Recover(options) => options.run(),
        }
    }
}

pub(super) fn renew(secrets: &SecretsFile, dry_run: bool) -> CliResult {
    change::renew(secrets, OffsetDateTime::now_utc(), dry_run)?;
    if dry_run {
        return would("renew the bootstrap token and the admin certificate in", &[secrets.path()]);
    }
    println!("renewed the bootstrap token and the admin certificate in {}", secrets.path().display());
    refresh_kubeconfig(secrets)
}

/// Gives the rendered kubeconfig the new admin certificate.
fn refresh_kubeconfig(file: &SecretsFile) -> CliResult {
    let (secrets, _) = Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All)?;
    let path = file.path().with_file_name(SEEDS).join(KUBECONFIG);
    if kubeconfig::refresh(&path, &secrets)? {
        println!("updated {}", path.display());
    }
    Ok(Exit::Done)
}

fn add_node_api(secrets: &SecretsFile, dry_run: bool) -> CliResult {
    let (now, path) = (OffsetDateTime::now_utc(), secrets.path().display());
    if Secrets::load_with(secrets, None, now, Expired::All)?.0.node_api.is_some() {
        println!("{path} already has the keys of the node API");
        return Ok(Exit::Done);
    }
    change::change(secrets, now, dry_run, |old| {
        Ok(Secrets { node_api: Some(NodeApiSecrets::initial(&old.ca.key)), ..old })
    })?;
    if dry_run {
        return would("add the keys of the node API to", &[secrets.path()]);
    }
    println!(
        "added the keys of the node API to {path}\nnext: run `kindling secrets renew` and `kindling render`, and reboot each node with its new seed"
    );
    Ok(Exit::Done)
}

fn rotate(secrets: &SecretsFile, dry_run: bool) -> CliResult {
    change::rotate(secrets, OffsetDateTime::now_utc(), dry_run)?;
    if dry_run {
        return would(
            "rotate the bootstrap token, the admin certificate and the passwords in",
            &[secrets.path()],
        );
    }
    println!(
        "rotated the bootstrap token, the admin certificate, the VRRP password and the HAProxy stats password in {}\n\
         the CAs and the service account keys are unchanged, so a running cluster keeps working\n\
         next: run `kindling render` and, for a running cluster, `kindling apply`. Until then, old and\n\
         new passwords can coexist: VRRP version 3 sends no password, and each HAProxy checks only its own stats password",
        secrets.path().display()
    );
    refresh_kubeconfig(secrets)
}

fn rotate_encryption_key(secrets: &SecretsFile, dry_run: bool) -> CliResult {
    let key = Key::generate()?;
    change::change(secrets, OffsetDateTime::now_utc(), dry_run, |mut secrets| {
        secrets.components.encryption_keys.insert(0, key.clone());
        Ok(secrets)
    })?;
    if dry_run {
        return would("add an encryption key to", &[secrets.path()]);
    }
    println!(
        "added the encryption key {} to {}\nnext: back up the file, because no snapshot can be restored without its key. For a running cluster, then run `kindling apply`",
        key.name(),
        secrets.path().display()
    );
    Ok(Exit::Done)
}

impl RecoverOptions {
    fn run(self) -> CliResult {
        let (now, directory) = (OffsetDateTime::now_utc(), self.cluster_file.directory());
        let from = &self.from.clone().unwrap_or_else(|| directory.seeds());
        let path = self.secrets.clone().unwrap_or_else(|| directory.secrets());
        let mut fetched = Err("no node was contacted".to_owned());
        let path =
            recover::recover_with(from, &path, self.recipients.read()?, now, self.dry_run, |secrets| {
                let Some(cluster) =
                    (!self.offline).then(|| self.cluster_file.load_optional().ok()).flatten().flatten()
                else {
                    return Ok(());
                };
                match Fetched::from(&cluster, secrets) {
                    Ok(found) => {
                        found.check(secrets).map_err(recover::RecoverError::Outdated)?;
                        fetched = Ok((found.add_to(secrets, &cluster, true)?, found.ledger, cluster.name))
                    }
                    Err(error) => fetched = Err(error.cause()),
                }
                Ok(())
            })?;
        match fetched {
            Ok((changes, ledger, cluster)) => {
                changes.iter().for_each(|change| println!("from the cluster: {change}"));
                if !self.dry_run {
                    Seen::read(&directory, &cluster).record_retired(ledger.retired.union(&ledger.destroyed));
                }
            }
            Err(why) => console::warn(format!(
                "the file may lack keys and operators that are newer than the seeds: {why}\n  remedy: if the cluster exists, run `kindling secrets fetch` when a control plane node is reachable"
            )),
        }
        if self.dry_run {
            return would("write", &[&path]);
        }
        println!(
            "wrote {} with the CAs and the service account key from {}\n\
             generated a new bootstrap token and a new admin certificate\n\
             next: back up the file, then run `kindling check --secrets {}` to find missing passwords",
            path.display(),
            from.display(),
            shell::argument(&path)
        );
        Ok(Exit::Done)
    }
}
