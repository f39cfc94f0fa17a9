//! Proves that a snapshot can be restored, for `kindling snapshot verify` and before each restore.

use std::path::{Path, PathBuf};

use serde::de::IgnoredAny;
use serde_json::json;
use time::OffsetDateTime;

use super::source::Source;
use crate::cluster_file::Node;
use crate::files;
use crate::flags::{Context, SecretsFlags};
use crate::ledger::{self, Owner};
use crate::remote::results::{PerNode, successes};
use crate::remote::{Fleet, FleetAccess, Runner};
use crate::secrets::sealed::SecretsFile;
use crate::secrets::{Expired, Secrets};
use host::Host;
use host::linux::Linux;
use host::snapshot_contents::Keyring;
use model::error::{CliError, CliResult, Exit};
use model::ledger::Ledger;
use model::ledger::summary::Summary;
use model::node_api::Id;
use model::node_api::call::{Call, SNAPSHOT_DATA, SNAPSHOT_KEYS};
use model::node_api::operation::Operation;
use model::role::encryption::{Encryption, FLAG};
use model::role::types::RoleName;
use model::text::yaml;

#[derive(clap::Args)]
pub struct Verify {
    /// A snapshot file or directory, NODE:NAME, NODE:latest, or s3://BUCKET/PREFIX for the newest snapshot there
    snapshot: PathBuf,
    /// The API server's encryption configuration at the time of the snapshot [default: encryption.yaml in the snapshot's directory]
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,
    /// Check a local snapshot with the keys in the secrets file; this is the default if no control plane node responds
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    access: FleetAccess,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

/// Loads the secrets file if there is one. A colleague restores with the cluster's keys alone.
pub(super) fn optional_secrets(file: &SecretsFile, is_required: bool) -> Result<Option<Secrets>, CliError> {
    match Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All) {
        Err(report) if is_required => Err(report.into()),
        loaded => Ok(loaded.ok().map(|(secrets, _)| secrets)),
    }
}

/// The keys that are available for a restore.
pub(super) struct Keys<'f> {
    fleet: &'f Fleet,
    summaries: Vec<PerNode<'f, Summary>>,
    secrets: Option<Secrets>,
}

impl<'f> Keys<'f> {
    pub fn find(fleet: &'f Fleet, secrets: Option<Secrets>) -> Self {
        Self { fleet, summaries: ledger::summaries(fleet), secrets }
    }

    pub fn has_old_agent(&self) -> bool {
        ledger::has_old_agent(&self.summaries)
    }

    fn is_external(&self) -> bool {
        self.fleet.cluster.etcd_role() == RoleName::Etcd
    }

    /// Returns the keys that only the secrets file has.
    pub fn only_in_file(&self) -> Encryption {
        let (Some(secrets), Some(known)) = (&self.secrets, ledger::combine(&self.summaries)) else {
            return Encryption::default();
        };
        let mut keys = secrets.components.encryption_keys.clone();
        // With an external etcd, the keys reach the API servers through the ledger, which refuses a destroyed key.
        keys.retain(|key| {
            !(known.keys.contains(&key.name()) || self.is_external() && known.destroyed.contains(&key.name()))
        });
        Encryption {
            encrypts: false,
            keys: if self.fleet.cluster.setup.encryption.encrypts { keys } else { Vec::new() },
        }
    }

    /// Has a control plane node decrypt the snapshot.
    fn verify(&self, runner: &Runner<'_>, source: &Source<'_>) -> Result<&'f Node, CliError> {
        let source = &if self.is_external() { source.for_external_etcd() } else { source.clone() };
        let owner = source.stored.as_ref().map(|(node, _)| &node.name);
        let candidates =
            || self.summaries.iter().filter(|(node, _)| owner.is_none_or(|name| *name == node.name));
        let (node, result) =
            candidates().min_by_key(|(_, it)| it.is_err()).expect("a cluster has a control plane node");
        result.as_ref().map_err(|error| crate::upgrade::agents::explain(node, None, error.clone()))?;
        let upload = Id::random()?;
        let verify = Operation::VerifySnapshot { snapshot: source.on_the_node(&upload) };
        let result = source.upload(runner, node, &upload).and_then(|()| Ok(runner.run(node, verify)?));
        if let Err(error) = self.fleet.call::<IgnoredAny>(node, &Call::DiscardUpload(upload)) {
            eprintln!("kindling: warning: cannot delete the uploaded snapshot: {error}");
        }
        result.map(|()| *node)
    }

    /// An external etcd node has no keys, and cannot check the snapshot itself.
    pub fn verify_for_external_etcd(&self, runner: &Runner<'_>, source: &Source<'_>) -> Result<(), CliError> {
        let cluster = &self.fleet.cluster;
        let encrypts =
            cluster.setup.encryption.encrypts || cluster.arguments.api_server_args.contains_key(FLAG);
        let has_verifier = successes(&self.summaries).next().is_some();
        if self.is_external() && (has_verifier || (encrypts && !self.has_old_agent())) {
            self.verify(runner, source)?;
        }
        Ok(())
    }

    /// Gives the API servers of an external etcd the keys with which the snapshot was verified.
    pub fn share_for_external_etcd(&self) -> Result<(), CliError> {
        let mut additions = Ledger::default();
        additions.add_keys(self.only_in_file().keys);
        if let Some(secrets) =
            self.secrets.as_ref().filter(|_| self.is_external() && !additions.keys.is_empty())
        {
            Owner::new(&self.fleet.cluster, secrets)?.exchange(&additions)?;
        }
        Ok(())
    }
}

impl Verify {
    pub fn run(&self, cx: &Context) -> CliResult {
        let result = self.check(cx);
        if self.json {
            let (by, error) = (result.as_ref().ok(), result.as_ref().err().map(CliError::cause));
            println!(
                "{:#}",
                json!({ "version": 1, "restorable": result.is_ok(), "checked_on": by.and_then(Option::as_ref), "error": error })
            );
        } else if result.is_ok() {
            println!("{} can be restored", self.snapshot.display());
        }
        result.map(|_| Exit::Done)
    }

    /// Returns the node that has made the check, or `None` for this workstation.
    fn check(&self, cx: &Context) -> Result<Option<String>, CliError> {
        let (file, config) =
            (self.secrets.file_in(cx, &self.access.file.directory()), self.encryption_config.as_deref());
        let secrets = optional_secrets(&file, self.secrets.is_given())?;
        let is_local = self.snapshot.exists();
        if !self.offline && (!is_local || self.access.is_available()) {
            let fleet = &self.access.connect()?;
            let (mut source, keys) =
                (Source::find(fleet, &self.snapshot, config, &file)?, Keys::find(fleet, secrets.clone()));
            if !is_local || successes(&keys.summaries).next().is_some() {
                source.supply(&keys.only_in_file());
                return Ok(Some(
                    keys.verify(&Runner::new(fleet, false, self.json), &source)?.name.to_string(),
                ));
            }
            eprintln!(
                "kindling: note: no control plane node can make the check, so it uses only the keys in {}",
                file.path().display()
            );
        }
        let summary = check_locally(&Source::find_local(&self.snapshot, config)?, secrets)?;
        if self.json {
            eprintln!("{summary}")
        } else {
            println!("{summary}")
        }
        Ok(None)
    }
}

fn check_locally(source: &Source<'_>, secrets: Option<Secrets>) -> Result<String, CliError> {
    const ANOTHER: &str = "choose another snapshot";
    let (host, data) = (&Linux::default(), source.path_of(SNAPSHOT_DATA).unwrap_or(Path::new("")));
    let failed = |cause: String, remedy: &str| {
        CliError::new(Exit::Failed, format!("{} cannot be restored: {cause}", data.display()), remedy)
    };
    let mut keyring = Keyring::default();
    keyring.add_keys(&Encryption {
        encrypts: false,
        keys: secrets.map(|it| it.components.encryption_keys).unwrap_or_default(),
    });
    if let Some(path) = source.path_of(SNAPSHOT_KEYS) {
        // The parser's error could quote a key.
        let config = yaml::read(&files::read(path, "check the path")?.text);
        keyring.add_config(&config.map_err(|_| {
            files::problem(
                path,
                "this is not an EncryptionConfiguration",
                "pass another file with --encryption-config",
            )
        })?);
    }
    if !host
        .has_valid_checksum(data)
        .map_err(|error| failed(error.to_string(), "check the file's permissions"))?
    {
        return Err(failed("its checksum is missing or wrong".into(), ANOTHER));
    }
    let contents = keyring.check(host, data).map_err(|error| failed(error.to_string(), ANOTHER))?;
    if !contents.missing.is_empty() {
        let cause = format!(
            "it is encrypted with keys that the secrets file does not have: {}",
            Vec::from_iter(contents.missing).join(", ")
        );
        return Err(failed(
            cause,
            "run `kindling secrets fetch`, or pass a secrets file that has these keys with --secrets",
        ));
    }
    contents.damage().map_or_else(|| Ok(contents.describe()), |damage| Err(failed(damage, ANOTHER)))
}
