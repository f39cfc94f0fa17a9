//! Implements `kindling secrets recipients`.

use serde_json::json;
use time::OffsetDateTime;

use crate::commands::flags::{Context, SecretsFlags};
use crate::console::Console;
use crate::project::secrets::sealed::{self, SecretsFile};
use crate::project::secrets::{Expired, Secrets, change};
use model::error::{CliResult, Exit};
use model::text::output::DRY_RUN;

#[derive(clap::Subcommand)]
pub enum Command {
    /// List the public keys that can decrypt the secrets file
    List {
        #[command(flatten)]
        secrets_file: SecretsFlags,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Encrypt the secrets file for more colleagues; a plain secrets.toml is replaced by secrets.toml.age
    Add(Change),
    /// Encrypt the secrets file without these colleagues, and print what to rotate
    Remove(Change),
}

#[derive(clap::Args)]
pub struct Change {
    /// Public keys, as `age-keygen` prints them
    #[arg(value_name = "AGE1", required = true)]
    recipients: Vec<String>,
    #[command(flatten)]
    secrets_file: SecretsFlags,
    /// Check the secrets file; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Command {
    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::List { secrets_file, json } => list(&secrets_file.file(cx), Console { json }),
            Self::Add(change) => change.run(cx, |list, key| {
                if !list.contains(key) {
                    list.push(key.clone());
                }
            }),
            Self::Remove(change) => change.run(cx, |list, key| list.retain(|it| it != key)),
        }
    }
}

fn load(file: &SecretsFile) -> Result<Secrets, model::text::input::Report> {
    Ok(Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All)?.0)
}

fn list(file: &SecretsFile, console: Console) -> CliResult {
    let (recipients, own) = (load(file)?.recipients, file.own_recipients()?);
    file.check_recipients(&recipients)?;
    let own = Vec::from_iter(own.into_iter().filter(|it| recipients.contains(it)));
    let line = |key: &String| if own.contains(key) { format!("{key} (yours)") } else { key.clone() };
    let mut lines = Vec::from_iter(recipients.iter().map(line));
    lines.extend(recipients.is_empty().then(|| format!("{} is not encrypted", file.path().display())));
    console.result(&json!({ "version": 1, "recipients": recipients, "own": own }), lines.join("\n"));
    Ok(Exit::Done)
}

impl Change {
    fn run(&self, cx: &Context, edit: impl Fn(&mut Vec<String>, &String)) -> CliResult {
        let Self { recipients, secrets_file, dry_run, json } = self;
        let keys = sealed::recipients(recipients, &[])?;
        let file = secrets_file.file(cx);
        let exposed = exposed(&load(&file)?);
        let [old, new] =
            change::recipients(&file, *dry_run, |list| keys.iter().for_each(|key| edit(list, key)))?;
        let difference = |one: &[String], other: &[String]| {
            Vec::from_iter(one.iter().filter(|it| !other.contains(it)).cloned())
        };
        let (added, removed) = (difference(&new, &old), difference(&old, &new));
        let is_new_file = old.is_empty() && !new.is_empty();
        let path = if is_new_file { file.sealed() } else { file.clone() }.path().display().to_string();
        let verb = |done, planned| if *dry_run { planned } else { done };
        let mut lines =
            Vec::from_iter(added.iter().map(|key| format!("{} {key}", verb("added", "would add"))));
        lines.extend(removed.iter().map(|key| format!("{} {key}", verb("removed", "would remove"))));
        lines.extend(
            is_new_file.then(|| {
                format!("{} {} by {path}", verb("replaced", "would replace"), file.path().display())
            }),
        );
        let exposed = if removed.is_empty() { Vec::new() } else { exposed };
        if !removed.is_empty() {
            lines.push("a removed recipient can still decrypt earlier copies, such as those in git. To end that access:".into());
            lines.extend((1..).zip(&exposed).map(|(number, (_, step))| format!("  {number}. {step}")));
        }
        lines.push(match dry_run {
            _ if old == new => format!("{path} already has the requested recipients; nothing was changed"),
            true => DRY_RUN.into(),
            false => format!("next: commit {path}"),
        });
        let rotate = Vec::from_iter(exposed.iter().map(|(name, _)| name));
        let result = json!({ "version": 1, "dry_run": dry_run, "path": path, "recipients": new, "added": added, "removed": removed, "rotate": rotate });
        Console { json: *json }.result(&result, lines.join("\n"));
        Ok(Exit::Done)
    }
}

/// Lists what a reader of the file knows: a name for scripts, and the step that replaces it.
fn exposed(secrets: &Secrets) -> Vec<(&'static str, String)> {
    let mut steps = vec![
        ("operator", "kindling operator revoke NAME, for each of that person's credentials".to_owned()),
        (
            "identity",
            "kindling secrets rotate-identity, which replaces the CAs and the service account key".into(),
        ),
        ("passwords", "kindling secrets rotate, then kindling apply".into()),
    ];
    if !secrets.components.encryption_keys.is_empty() {
        steps.push(("encryption-key", "kindling secrets rotate-encryption-key, then kindling apply".into()));
    }
    let registries = secrets.registries.keys().map(|host| format!("the password of {host}"));
    let external = Vec::from_iter(
        registries
            .chain(secrets.s3_key.iter().map(|_| "the S3 secret key".into()))
            .chain(secrets.proxy_password.iter().map(|_| "the proxy password".into()))
            .chain(secrets.components.files.keys().map(|name| format!("the secret file {name}"))),
    );
    if !external.is_empty() {
        steps.push((
            "external",
            format!(
                "change these at their source and in the file, then kindling apply: {}",
                external.join(", ")
            ),
        ));
    }
    steps
}
