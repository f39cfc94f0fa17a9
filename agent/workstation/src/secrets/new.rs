//! `kindling new`: writes a cluster file to edit, and the secrets.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use crate::directory::{CLUSTER_FILE, Lock, SEALED_SECRETS_FILE, SECRETS_FILE, SEEDS};
use crate::files::{self, FileError};
use crate::help;
use crate::secrets::sealed::SecretsFile;
use crate::secrets::{Expired, Secrets};
use crate::seeds::existing;
use model::error::{Diagnostic, Exit};
use model::pki::PkiError;
use model::text::input::Report;
use model::text::suggest;

#[derive(Debug, thiserror::Error)]
pub enum NewError {
    #[error("unknown example `{name}`")]
    NoSuchExample { name: String },
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Secrets(#[from] Box<Report>),
    #[error("{path} is encrypted but has no `age_recipients`, or has `age_recipients` but is not encrypted; nothing was changed", path = .path.display())]
    Recipients { path: PathBuf },
    #[error(
        "{path} contains the seeds of an existing cluster, and new secrets would not work with that cluster",
        path = .path.display()
    )]
    ExistingSeeds { path: PathBuf },
}

impl Diagnostic for NewError {
    fn remedy(&self) -> Option<String> {
        Some(match self {
            Self::NoSuchExample { name } => suggest::choose(name, names()),
            Self::Recipients { .. } => {
                "in an encrypted file, add age_recipients = [\"age1...\"] below `version`; in a plaintext file, remove that line".into()
            }
            Self::ExistingSeeds { .. } => {
                "restore secrets.toml from a backup, or recreate it with `kindling secrets recover`. For a new cluster, choose another directory".into()
            }
            Self::File(error) => return error.remedy(),
            Self::Pki(_) | Self::Secrets(_) => return None,
        })
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// The cluster files that `kindling new --example` offers; the first is the default.
pub const EXAMPLES: [(&str, &str); 6] = [
    ("template", include_str!("template.toml")),
    ("lecture", include_str!("../../../../examples/lecture.toml")),
    ("stacked", include_str!("../../../../examples/stacked.toml")),
    ("single", include_str!("../../../../examples/single.toml")),
    ("demo", include_str!("../../../../examples/demo.toml")),
    ("external-etcd", include_str!("../../../../examples/external-etcd.toml")),
];

pub fn names() -> impl Iterator<Item = &'static str> {
    EXAMPLES.iter().map(|(name, _)| *name)
}

/// Writes `cluster.toml`, its schema for editors, and `secrets.toml` (0600) into `folder`. Refuses if either file
/// exists: without its secrets a running cluster cannot be reached.
pub fn create(folder: &Path, example: Option<&str>, now: OffsetDateTime) -> Result<Vec<PathBuf>, NewError> {
    create_for(folder, example, Vec::new(), now, false)
}

/// As [`create`]; for age recipients the secrets become `secrets.toml.age`. A dry run only returns the paths.
pub fn create_for(
    folder: &Path,
    example: Option<&str>,
    recipients: Vec<String>,
    now: OffsetDateTime,
    dry_run: bool,
) -> Result<Vec<PathBuf>, NewError> {
    let name = example.unwrap_or(EXAMPLES[0].0);
    let (_, text) = EXAMPLES
        .iter()
        .find(|(known, _)| *known == name)
        .ok_or_else(|| NewError::NoSuchExample { name: name.to_owned() })?;
    let cluster = folder.join(CLUSTER_FILE);
    let [plain, sealed] = [SECRETS_FILE, SEALED_SECRETS_FILE].map(|name| folder.join(name));
    let remedy = "choose another directory; to renew only the bootstrap token and the admin certificate, run `kindling secrets renew`";
    let seeds = folder.join(SEEDS);
    let has_secrets = plain.exists() || sealed.exists();
    if !has_secrets && !existing::read_all(&seeds).is_ok_and(|files| files.is_empty()) {
        return Err(NewError::ExistingSeeds { path: seeds });
    }
    for path in [&cluster, &plain, &sealed] {
        if path.symlink_metadata().is_ok() {
            return Err(FileError::Exists { path: path.clone(), remedy: remedy.into() }.into());
        }
    }
    let secrets = if recipients.is_empty() { plain } else { sealed };
    let generated = Secrets { recipients, ..Secrets::generate(now)? }.to_file(&secrets)?;
    let schema = folder.join(help::SCHEMA_FILE);
    if dry_run {
        return Ok(vec![cluster, secrets, schema]);
    }
    files::make_private_folder(folder)?;
    // The secrets come first: a cluster file alone would look complete.
    files::write_new(&secrets, &generated, 0o600, remedy)?;
    // The schema lies beside the file, so that editors fetch nothing
    // (https://taplo.tamasfe.dev/configuration/directives.html#the-schema-directive)
    files::write(&schema, help::schema_text().as_bytes(), 0o644)?;
    let text = format!("#:schema ./{}\n{}", help::SCHEMA_FILE, hardened(text));
    files::write_new(&cluster, text.as_bytes(), 0o644, remedy)?;
    Ok(vec![cluster, secrets, schema])
}

/// Adds the hardened profile to an example, before its `[nodes]` table and that table's comment.
fn hardened(text: &str) -> String {
    let nodes = text.find("\n[nodes]").filter(|_| !text.contains("\n[security]"));
    match nodes.and_then(|at| text[..=at].rfind("\n\n")) {
        Some(at) => format!("{}\n\n[security]\nprofile = \"hardened\"{}", &text[..at], &text[at..]),
        None => text.to_owned(),
    }
}

/// Replaces the bootstrap token and the admin certificate in a secrets file. All other keys stay.
pub fn renew(secrets: &SecretsFile, now: OffsetDateTime, dry_run: bool) -> Result<(), NewError> {
    change(secrets, now, dry_run, |old| old.renewed(now))
}

/// Like [`renew`], but also replaces the passwords. The CAs, the service account keys and the recipients stay.
pub fn rotate(secrets: &SecretsFile, now: OffsetDateTime, dry_run: bool) -> Result<(), NewError> {
    change(secrets, now, dry_run, |old| old.rotated(now))
}

/// Rewrites a secrets file, encrypted as before. `change` gets the content that the file has under the lock.
pub fn change(
    secrets: &SecretsFile,
    now: OffsetDateTime,
    dry_run: bool,
    change: impl FnOnce(Secrets) -> Result<Secrets, PkiError>,
) -> Result<(), NewError> {
    let _lock = Lock::acquire(secrets.path())?;
    let (old, _) = Secrets::load_with(secrets, None, now, Expired::All).map_err(Box::new)?;
    if secrets.is_sealed() == old.recipients.is_empty() {
        return Err(NewError::Recipients { path: secrets.path().to_path_buf() });
    }
    let bytes = change(old)?.to_file(secrets.path())?;
    if !dry_run {
        files::write(secrets.path(), &bytes, 0o600)?;
    }
    Ok(())
}
