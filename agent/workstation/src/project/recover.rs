//! `kindling secrets recover`: recreates a lost secrets file from seeds, or from a copy of kubeadm's PKI directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use time::OffsetDateTime;
use toml::{Table, Value};

use super::files::{self, FileError};
use super::secrets::Expired;
use super::secrets::components::ComponentSecrets;
use super::secrets::node_api::NodeApiSecrets;
use super::secrets::sealed::SecretsFile;
use super::secrets::{Secrets, new_token, whole_seconds};
use super::seeds::existing::{self, ExistingError, Rendered};
use host::input_file;
use model::config::key_change::Conflict;
use model::error::{Diagnostic, Exit};
use model::identity::{Identity, Part};
use model::node_api::authority::find_secret;
use model::pki::{self, KeyPairPem, Pair, PkiError};
use model::role::types::Certificate;
use model::role::types::Secret;
use model::role::types::{Certificates, PublicKey};
use model::text::input::{Report, Source};

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(
        "{path} contains no valid `{key}`",
        path = .path.display()
    )]
    MissingKey { path: PathBuf, key: &'static str },
    #[error(
        "{} and {} belong to different clusters",
        .0.display(), .1.display()
    )]
    Mixed(PathBuf, PathBuf),
    #[error("the seeds predate a key rotation, so nothing was written: {0}")]
    Outdated(Conflict),
    #[error("the recovered secrets are invalid, so nothing was written:\n{0}")]
    Invalid(Box<Report>),
    #[error(transparent)]
    Existing(#[from] ExistingError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    File(#[from] FileError),
}

impl Diagnostic for RecoverError {
    fn remedy(&self) -> Option<String> {
        match self {
            Self::MissingKey { .. } => Some(
                "pass --from with the seed of a control plane node (its directory, role.toml, user-data, seed.img or guestinfo.userdata), \
                 or with a complete copy of its PKI directory. The seeds of other roles do not contain the keys".into(),
            ),
            Self::Mixed(..) => Some("pass --from with one control plane seed of the cluster to recover".into()),
            Self::Outdated(_) => Some(
                "pass --from with a control plane seed that was rendered after the rotation. If there is none, --offline recovers a file that can neither add nodes nor rotate keys".into(),
            ),
            Self::Existing(error) => error.remedy(),
            Self::File(error) => error.remedy(),
            Self::Invalid(_) | Self::Pki(_) => None,
        }
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// Writes the secrets that `from` holds to `path`, or to `path.age` if there are recipients, and returns the path that
/// was written. The bootstrap token, the administrator's certificate and passwords that no seed holds are new.
pub fn recover(
    from: &Path,
    path: &Path,
    recipients: Vec<String>,
    now: OffsetDateTime,
    dry_run: bool,
) -> Result<PathBuf, RecoverError> {
    recover_with(from, path, recipients, now, dry_run, |_| Ok(()))
}

/// Like [`recover`], but `complete` may add to the secrets before they are written.
pub fn recover_with(
    from: &Path,
    path: &Path,
    recipients: Vec<String>,
    now: OffsetDateTime,
    dry_run: bool,
    complete: impl FnOnce(&mut Secrets) -> Result<(), RecoverError>,
) -> Result<PathBuf, RecoverError> {
    let remedy = "move the existing file elsewhere, or pass another path with --secrets; a secrets file is never overwritten";
    let plain =
        if path.extension().is_some_and(|it| it == "age") { path.with_extension("") } else { path.into() };
    let sealed = PathBuf::from(format!("{}.age", plain.display()));
    if let Some(path) = [&plain, &sealed].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(FileError::Exists { path: path.clone(), remedy: remedy.into() }.into());
    }
    let path = if recipients.is_empty() { plain } else { sealed };
    let mut secrets = Secrets { recipients, ..secrets_in(from, &role_files(from)?, whole_seconds(now))? };
    complete(&mut secrets)?;
    Secrets::parse_with(Source::new(&path, secrets.to_toml().expose()), None, now, Expired::Warned)
        .map_err(|report| RecoverError::Invalid(Box::new(report)))?;
    let bytes = secrets.to_file(&path)?;
    if !dry_run {
        files::write_new(&path, &bytes, 0o600, remedy)?;
    }
    Ok(path)
}

/// Whether `file` is the result of an earlier recovery: it has these recipients, and every key that `from` holds.
pub fn is_recovered(from: &Path, file: &SecretsFile, recipients: &[String], now: OffsetDateTime) -> bool {
    let Ok((existing, _)) = Secrets::load_with(file, None, now, Expired::All) else { return false };
    role_files(from).and_then(|roles| secrets_in(from, &roles, now)).is_ok_and(|found| {
        let has_key = |key| existing.components.encryption_keys.contains(key);
        found.identity() == existing.identity()
            && found.components.encryption_keys.iter().all(has_key)
            && existing.recipients == recipients
    })
}

/// The role files in `from`, all of one cluster.
fn role_files(from: &Path) -> Result<Vec<Table>, RecoverError> {
    if from.join(Part::Ca.files()[0]).exists() {
        return Ok(vec![pki_directory(from)]);
    }
    let found: Box<dyn Iterator<Item = Rendered>> = if from.is_dir() {
        // A damaged file does no harm if another file has the keys.
        Box::new(existing::read_node(from).into_iter().chain(existing::read_all(from)?).flatten())
    } else {
        Box::new([existing::read(from)?].into_iter())
    };
    let (mut seen, mut roles) = (Vec::<(Identity, PathBuf)>::new(), Vec::new());
    for Rendered { path, identity, role } in found {
        if let Some((_, other)) = seen.iter().find(|(known, _)| known.mismatch(&identity).is_some()) {
            return Err(RecoverError::Mixed(other.clone(), path));
        }
        if !seen.iter().any(|(known, _)| *known == identity) {
            seen.push((identity, path));
        }
        let role = shared_secrets(role);
        if !roles.contains(&role) {
            roles.push(role);
        }
    }
    Ok(roles)
}

/// Keeps only what [`secrets_in`] reads. The rest differs between nodes, and would have to be kept for each.
fn shared_secrets(mut role: Table) -> Table {
    role.retain(|key, value| match (key, value) {
        ("network" | "node_api", Value::Table(table)) => {
            table.retain(|key, _| ["proxy_password", "ca", "revoked"].contains(&key));
            true
        }
        _ => ["pki", "vrrp", "proxy", "setup", "registries", "snapshots"].contains(&key),
    });
    role
}

/// The readable files of kubeadm's PKI directory, in the shape of a role file.
fn pki_directory(directory: &Path) -> Table {
    let names = Part::ALL.into_iter().flat_map(|part| part.keys().into_iter().zip(part.files()));
    let read = |(key, file): (&str, &str)| {
        // During a rotation, the file has a second block, which does not sign.
        let text = input_file::read_text(&directory.join(file)).ok()?;
        let first = Certificate::first_in(&text).map(|it| it.to_string());
        let first = first.or_else(|| PublicKey::first_in(&text).map(|it| it.to_string()));
        Some((key.to_owned(), Value::String(first.unwrap_or(text))))
    };
    Table::from_iter([("pki".to_owned(), Value::Table(names.filter_map(read).collect()))])
}

fn secrets_in(from: &Path, roles: &[Table], now: OffsetDateTime) -> Result<Secrets, RecoverError> {
    let pair = |part: Part| -> Result<Pair, RecoverError> {
        let [certificate, key] = part.keys();
        Ok(Pair { certificate: pem(from, roles, certificate)?, key: pem(from, roles, key)? })
    };
    let password = |keys: &[&str], length| match text(roles, keys) {
        Some(password) => Ok(Secret::new(password)),
        None => pki::password(length).map(Secret::new),
    };
    let ca = pair(Part::Ca)?;
    let [public, key] = Part::ServiceAccount.keys();
    let mut node_api = NodeApiSecrets::initial(&ca.key);
    let node_api_ca = text(roles, &["node_api", "ca"]).and_then(|text| text.parse().ok());
    node_api.key = node_api_ca.and_then(|it| find_secret(&ca.key, &it)).unwrap_or(node_api.key);
    let chain = text(roles, &["pki", "ca_chain"]).and_then(|text| text.parse::<Certificates>().ok());
    let revoked = roles.iter().filter_map(|role| role.get("node_api")?.get("revoked")?.as_array()).flatten();
    for id in revoked.filter_map(|id| id.as_str()?.parse().ok()) {
        node_api.revoke(id)?;
    }
    Ok(Secrets {
        token: new_token()?,
        token_made: now,
        token_ends: None,
        issuers: chain.map(|it| it.split()).unwrap_or_default(),
        rotation: None,
        retired: Default::default(),
        proxy_password: text(roles, &["network", "proxy_password"]).map(Secret::new),
        vrrp_password: password(&["vrrp", "password"], 8)?,
        stats_password: password(&["proxy", "stats_password"], 24)?,
        front_proxy_ca: pair(Part::FrontProxyCa)?,
        etcd_ca: pair(Part::EtcdCa)?,
        service_account: KeyPairPem { public: pem(from, roles, public)?, key: pem(from, roles, key)? },
        admin: pki::admin(&ca, now)?,
        node_api: Some(node_api),
        components: ComponentSecrets::recover(
            roles.iter().filter_map(|role| role.get("setup")?.clone().try_into().ok()).collect(),
        ),
        ca,
        registries: registry_passwords(roles),
        s3_key: text(roles, &["snapshots", "s3", "secret_key"]).map(Secret::new),
        recipients: Vec::new(),
    })
}

/// The string at a path of keys, from the first role file that has it.
fn text<'a>(roles: &'a [Table], keys: &[&str]) -> Option<&'a str> {
    let (first, rest) = keys.split_first()?;
    roles
        .iter()
        .find_map(|role| rest.iter().try_fold(role.get(*first)?, |value, key| value.get(key))?.as_str())
}

fn pem<T: FromStr>(from: &Path, roles: &[Table], key: &'static str) -> Result<T, RecoverError> {
    let parsed = text(roles, &["pki", key]).and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| RecoverError::MissingKey { path: from.to_path_buf(), key })
}

fn registry_passwords(roles: &[Table]) -> BTreeMap<String, Secret> {
    let registries = roles.iter().filter_map(|role| role.get("registries")?.as_array()).flatten();
    let login = |registry: &Value| {
        Some((registry.get("host")?.as_str()?.to_owned(), Secret::new(registry.get("password")?.as_str()?)))
    };
    registries.filter_map(login).collect()
}
