//! Implements `kindling secrets`.

mod identity;
mod keys;
mod recipients;

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::client::ledger::Fetched;
use crate::commands::flags::{ClusterFile, Context, SecretsFlags};
use crate::console::{self, Console};
use crate::project::directory::seen::Seen;
use crate::project::directory::{KUBECONFIG, SEEDS};
use crate::project::recover;
use crate::project::secrets::kubeconfig;
use crate::project::secrets::node_api::NodeApiSecrets;
use crate::project::secrets::sealed::{self, SecretsFile};
use crate::project::secrets::{Expired, Secrets, change};
use keys::{DestroyOptions, FetchOptions};
use model::error::{CliResult, Exit};
use model::pki;
use model::role::encryption::Key;
use model::role::types::Timestamp;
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
    /// List, add or remove the colleagues who can decrypt the secrets file
    #[command(subcommand)]
    Recipients(recipients::Command),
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
    /// Print JSON
    #[arg(long)]
    json: bool,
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
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Returns the text of a dry run.
pub(super) fn would(action: &str, paths: &[impl AsRef<Path>]) -> String {
    String::from_iter(paths.iter().map(|path| format!("would {action} {}\n", path.as_ref().display())))
        + DRY_RUN
}

impl SecretsCommand {
    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::Renew(options) => options.renew(&options.secrets_file.file(cx)),
            Self::Rotate(options) => options.rotate(&options.secrets_file.file(cx)),
            Self::AddNodeApi(options) => options.add_node_api(&options.secrets_file.file(cx)),
            Self::RotateEncryptionKey(options) => {
                options.rotate_encryption_key(&options.secrets_file.file(cx))
            }
            Self::RotateIdentity(options) => options.run(cx),
            Self::Recipients(command) => command.run(cx),
            Self::Fetch(options) => options.run(cx),
            Self::DestroyEncryptionKey(options) => options.run(cx),
            Self::Recover(options) => options.run(),
        }
    }
}

impl ChangeOptions {
    /// Prints `text`, or the `action` of a dry run. `result` has the command's own JSON keys.
    fn print(&self, file: &SecretsFile, mut result: Value, action: &str, text: String) -> CliResult {
        (result["version"], result["dry_run"]) = (1.into(), self.dry_run.into());
        result["path"] = file.path().to_string_lossy().into();
        Console { json: self.json }
            .result(&result, if self.dry_run { would(action, &[file.path()]) } else { text });
        Ok(Exit::Done)
    }

    /// Gives the rendered kubeconfig the new admin certificate, and prints the result.
    fn finish_renewal(&self, file: &SecretsFile, action: &str, mut text: String) -> CliResult {
        let mut result = json!({ "kubeconfig": null, "admin_expires": null });
        if !self.dry_run {
            let (secrets, _) = Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All)?;
            result["admin_expires"] =
                json!(pki::end_of(&secrets.admin.certificate).map(|it| Timestamp(it).to_string()));
            let path = file.path().with_file_name(SEEDS).join(KUBECONFIG);
            if kubeconfig::refresh(&path, &secrets)? {
                text += &format!("\nupdated {}", path.display());
                result["kubeconfig"] = path.to_string_lossy().into();
            }
        }
        self.print(file, result, action, text)
    }

    fn renew(&self, file: &SecretsFile) -> CliResult {
        change::renew(file, OffsetDateTime::now_utc(), self.dry_run)?;
        let text =
            format!("renewed the bootstrap token and the admin certificate in {}", file.path().display());
        self.finish_renewal(file, "renew the bootstrap token and the admin certificate in", text)
    }

    fn rotate(&self, file: &SecretsFile) -> CliResult {
        change::rotate(file, OffsetDateTime::now_utc(), self.dry_run)?;
        let text = format!(
            "rotated the bootstrap token, the admin certificate, the VRRP password and the HAProxy stats password in {}\n\
             the CAs and the service account keys are unchanged, so a running cluster keeps working\n\
             next: run `kindling render` and, for a running cluster, `kindling apply`. Until then, old and\n\
             new passwords can coexist: VRRP version 3 sends no password, and each HAProxy checks only its own stats password",
            file.path().display()
        );
        self.finish_renewal(
            file,
            "rotate the bootstrap token, the admin certificate and the passwords in",
            text,
        )
    }

    fn add_node_api(&self, file: &SecretsFile) -> CliResult {
        let (now, path) = (OffsetDateTime::now_utc(), file.path().display());
        if Secrets::load_with(file, None, now, Expired::All)?.0.node_api.is_some() {
            let text = format!("{path} already has the keys of the node API");
            return self.print(file, json!({ "changed": false }), "change nothing in", text);
        }
        change::change(file, now, self.dry_run, |old| {
            Ok(Secrets { node_api: Some(NodeApiSecrets::initial(&old.ca.key)), ..old })
        })?;
        let text = format!(
            "added the keys of the node API to {path}\nnext: run `kindling secrets renew` and `kindling render`, and reboot each node with its new seed"
        );
        self.print(file, json!({ "changed": true }), "add the keys of the node API to", text)
    }

    fn rotate_encryption_key(&self, file: &SecretsFile) -> CliResult {
        let key = Key::generate()?;
        change::change(file, OffsetDateTime::now_utc(), self.dry_run, |mut secrets| {
            secrets.components.encryption_keys.insert(0, key.clone());
            Ok(secrets)
        })?;
        let text = format!(
            "added the encryption key {} to {}\nnext: back up the file, because no snapshot can be restored without its key. For a running cluster, then run `kindling apply`",
            key.name(),
            file.path().display()
        );
        self.print(
            file,
            json!({ "key": (!self.dry_run).then(|| key.name()) }),
            "add an encryption key to",
            text,
        )
    }
}

impl RecoverOptions {
    fn run(self) -> CliResult {
        let (now, directory) = (OffsetDateTime::now_utc(), self.cluster_file.directory());
        let from = &self.from.clone().unwrap_or_else(|| directory.seeds());
        let path = self.secrets.clone().unwrap_or_else(|| directory.secrets());
        let console = Console { json: self.json };
        let finish = |path: &Path, changed: bool, is_complete: Option<bool>, text: String| {
            let result = json!({ "version": 1, "dry_run": self.dry_run, "path": path.to_string_lossy(), "changed": changed, "from_cluster": is_complete });
            console.result(&result, text);
            Ok(Exit::Done)
        };
        let (recipients, existing) = (self.recipients.read()?, SecretsFile::new(&path, None));
        if recover::is_recovered(from, &existing, &recipients, now) {
            let text = format!(
                "{} already has the keys from {}; nothing was changed",
                existing.path().display(),
                from.display()
            );
            return finish(existing.path(), false, None, text);
        }
        let mut fetched = Err("no node was contacted".to_owned());
        let path = recover::recover_with(from, &path, recipients, now, self.dry_run, |secrets| {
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
        let is_complete = Some(fetched.is_ok());
        match fetched {
            Ok((changes, ledger, cluster)) => {
                changes.iter().for_each(|change| console.print(format!("from the cluster: {change}")));
                if !self.dry_run {
                    Seen::read(&directory, &cluster).record_retired(ledger.retired.union(&ledger.destroyed));
                }
            }
            Err(why) => console::warn(format!(
                "the file may lack keys and operators that are newer than the seeds: {why}\n  remedy: if the cluster exists, run `kindling secrets fetch` when a control plane node is reachable"
            )),
        }
        if self.dry_run {
            return finish(&path, true, is_complete, would("write", &[&path]));
        }
        let text = format!(
            "wrote {} with the CAs and the service account key from {}\n\
             generated a new bootstrap token and a new admin certificate\n\
             next: back up the file, then run `kindling check --secrets {}` to find missing passwords",
            path.display(),
            from.display(),
            shell::argument(&path)
        );
        finish(&path, true, is_complete, text)
    }
}
