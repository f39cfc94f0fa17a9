//! Creates a cluster directory: a cluster file to edit, its schema, and the secrets.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::cluster_file::{edit, schema};
use super::directory::{CLUSTER_FILE, SEALED_SECRETS_FILE, SECRETS_FILE, SEEDS};
use super::files::{self, FileError};
use super::gitignore;
use super::secrets::sealed::SecretsFile;
use super::secrets::{Expired, Secrets};
use super::seeds::existing;
use model::error::{Diagnostic, Exit};
use model::pki::PkiError;
use model::text::suggest;

#[derive(Debug, thiserror::Error)]
pub enum NewError {
    #[error("unknown example `{name}`")]
    NoSuchExample { name: String },
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    File(#[from] FileError),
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
            Self::ExistingSeeds { .. } => {
                "restore secrets.toml from a backup, or recreate it with `kindling secrets recover`. For a new cluster, choose another directory".into()
            }
            Self::File(error) => return error.remedy(),
            Self::Pki(_) => return None,
        })
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// The cluster files that `kindling new --example` offers.
pub const EXAMPLES: [(&str, &str); 9] = [
    ("template", include_str!("cluster_file/template.toml")),
    ("lecture", include_str!("../../../../examples/lecture.toml")),
    ("stacked", include_str!("../../../../examples/stacked.toml")),
    ("single", include_str!("../../../../examples/single.toml")),
    ("demo", include_str!("../../../../examples/demo.toml")),
    ("external-etcd", include_str!("../../../../examples/external-etcd.toml")),
    ("vsphere", include_str!("../../../../examples/vsphere.toml")),
    ("libvirt", include_str!("../../../../examples/libvirt.toml")),
    ("default", include_str!("cluster_file/default.toml")),
];

/// These examples keep their cluster name and add-ons, because they reproduce one particular cluster.
const FIXED_EXAMPLES: [&str; 2] = ["lecture", "demo"];
/// Leaves space for the node's name in the name of a VM, which some hypervisors limit to 63 characters.
const MAX_DERIVED_NAME_CHARS: usize = 32;

pub fn names() -> impl Iterator<Item = &'static str> {
    EXAMPLES.iter().map(|(name, _)| *name)
}

/// Writes `cluster.toml`, its schema for editors, a `.gitignore`, and `secrets.toml` (0600) into `directory`. Refuses if either file
/// exists: without its secrets a running cluster cannot be reached.
pub fn create(
    directory: &Path,
    example: Option<&str>,
    now: OffsetDateTime,
) -> Result<Vec<PathBuf>, NewError> {
    create_for(directory, example, Vec::new(), now, false)
}

/// As [`create`]; for age recipients the secrets become `secrets.toml.age`. A dry run only returns the paths.
///
/// Returns no path if an earlier run has written the same files.
pub fn create_for(
    directory: &Path,
    example: Option<&str>,
    recipients: Vec<String>,
    now: OffsetDateTime,
    dry_run: bool,
) -> Result<Vec<PathBuf>, NewError> {
    let name = example.unwrap_or("default");
    let (_, text) = EXAMPLES
        .iter()
        .find(|(known, _)| *known == name)
        .ok_or_else(|| NewError::NoSuchExample { name: name.to_owned() })?;
    let cluster = directory.join(CLUSTER_FILE);
    let [plain, sealed] = [SECRETS_FILE, SEALED_SECRETS_FILE].map(|name| directory.join(name));
    let remedy = "choose another directory; to renew only the bootstrap token and the admin certificate, run `kindling secrets renew`";
    let seeds = directory.join(SEEDS);
    let has_secrets = plain.exists() || sealed.exists();
    if !has_secrets && !existing::read_all(&seeds).is_ok_and(|mut files| files.next().is_none()) {
        return Err(NewError::ExistingSeeds { path: seeds });
    }
    let cluster_text = || {
        let text = format!("#:schema ./{}\n{}", schema::FILE, with_defaults(text));
        if FIXED_EXAMPLES.contains(&name) {
            return text;
        }
        edit::set_string(&with_addons(&text), "name", &name_of(directory)).expect("every example has a name")
    };
    let is_unedited = files::holds(&cluster, cluster_text().as_bytes(), 0o644);
    let existing = || Secrets::load_with(&SecretsFile::new(&plain, None), None, now, Expired::All);
    if is_unedited && existing().is_ok_and(|(secrets, _)| secrets.recipients == recipients) {
        return Ok(Vec::new());
    }
    // An unedited cluster file without secrets is what an interrupted run leaves.
    let is_resumed = !has_secrets && is_unedited;
    for path in (!is_resumed).then_some(&cluster).into_iter().chain([&plain, &sealed]) {
        if path.symlink_metadata().is_ok() {
            return Err(FileError::Exists { path: path.clone(), remedy: remedy.into() }.into());
        }
    }
    let secrets = if recipients.is_empty() { plain } else { sealed };
    let generated = Secrets { recipients, ..Secrets::generate(now)? }.to_file(&secrets)?;
    let schema = directory.join(schema::FILE);
    let paths = vec![cluster.clone(), secrets.clone(), schema.clone(), directory.join(gitignore::FILE)];
    if dry_run {
        return Ok(paths);
    }
    files::create_private_directory(directory)?;
    files::check_directory(&secrets)?;
    // The schema is stored next to the file, so that editors download nothing
    // (https://taplo.tamasfe.dev/configuration/directives.html#the-schema-directive).
    files::write(&schema, schema::cluster_text().as_bytes(), 0o644)?;
    if !is_resumed {
        files::write_new(&cluster, cluster_text().as_bytes(), 0o644, remedy)?;
    }
    // The secrets come last, because a repeated run could not tell them from those of a running cluster.
    files::write_new(&secrets, &generated, 0o600, remedy)?;
    Ok(paths)
}

/// Derives a cluster name from an existing directory's name. The default MAC addresses, VRID and VM names depend on it.
fn name_of(directory: &Path) -> String {
    let path = directory.canonicalize().unwrap_or_else(|_| directory.into());
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let words = name.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut label = Vec::from_iter(words).join("-");
    if label.is_empty() || label.len() > MAX_DERIVED_NAME_CHARS || !name.is_ascii() {
        // The digest tells apart two names that differ only in the dropped characters.
        let digest = &model::digest::sha256(name.as_bytes())[..6];
        label.truncate(MAX_DERIVED_NAME_CHARS - digest.len() - 1);
        label =
            format!("{}-{digest}", if label.is_empty() { "cluster" } else { label.trim_end_matches('-') });
    }
    label
}

/// Lists the add-ons of a new cluster, in place of the template's comment or after the Kubernetes version.
fn with_addons(example: &str) -> String {
    const ADDONS: &str = r#"addons = ["flannel", "network-policies"]"#;
    let line = |start| example.lines().find(|it: &&str| it.starts_with(start));
    if let Some(comment) = line("#addons =") {
        return example.replacen(comment, ADDONS, 1);
    }
    let version = line("kubernetes =").expect("every example has a version");
    example.replacen(version, &format!("{version}\n{ADDONS}"), 1)
}

/// Adds the tables that every new cluster gets to an example, before its `[nodes]` table and that table's comment.
fn with_defaults(example: &str) -> String {
    const TABLES: [(&str, &str); 2] = [
        ("[security]", "[security]\nprofile = \"hardened\""),
        (
            "[kubelet]",
            "# The memory that pods cannot take from the operating system and from Kubernetes.\n[kubelet]\n\
             systemReserved = { memory = \"256Mi\" }\nkubeReserved = { memory = \"256Mi\" }",
        ),
    ];
    let mut text = example.to_owned();
    // The template shows the kubelet's table as a top-level key, which would then be a duplicate.
    if let Some(key) =
        text.find("\n#kubelet =").filter(|at| text.find("\n[").is_some_and(|table| *at < table))
    {
        let end = text[key + 1..].find('\n').map_or(text.len(), |length| key + 1 + length);
        text.replace_range(text[..key].rfind('\n').unwrap_or(key)..end, "");
    }
    for (_, table) in TABLES.into_iter().filter(|(heading, _)| !example.contains(&format!("\n{heading}"))) {
        if let Some(at) = text.find("\n[nodes]").and_then(|at| text[..=at].rfind("\n\n")) {
            text.insert_str(at, &format!("\n\n{table}"));
        }
    }
    text
}
