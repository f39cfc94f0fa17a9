//! Lets a restore read data that was encrypted at rest with keys that have since been rotated.
//!
//! The restore adds the snapshot's keys to this node's encryption configuration, for reading only. It then rewrites the
//! encrypted objects with the current key and removes the added keys. Nodes that join later need only the current key.

mod config;

use std::path::{Path, PathBuf};

use crate::system::api::{api_error, retry_api};
use crate::system::ledger::peers;
use crate::system::snapshots::contents::{keyring, ledger_keys};
use crate::system::snapshots::list::{KEYS, SEALED_KEYS};
use crate::system::{encryption, files};
use config::Config;
use host::api::admin_client::AdminClient;
use host::api::setup_record::{self, is_rewrite_pending};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ENCRYPTION_BEFORE, ENCRYPTION_CONFIG};
use model::role::encryption::{Encryption, FLAG, PROVIDER};
use model::role::{ControlPlaneRole, NodeSpec};
use model::snapshot_keys::SealedKeys;
use model::text::yaml;

/// What a restore must do about encryption keys.
#[derive(Default)]
pub struct KeyPlan {
    /// The path of this node's configuration file, and the configuration that can read the snapshot.
    merged: Option<(PathBuf, Config)>,
    /// What the check has found, in one line.
    pub summary: String,
}

impl KeyPlan {
    /// Fails unless every live value in the etcd database `data` decrypts. `supplied` is the configuration file from the
    /// time of the snapshot; the default is the copy next to `data`.
    ///
    /// An external etcd node has no keys, so a workstation has a control plane node repeat the check.
    pub fn new(
        host: &dyn Host,
        spec: &NodeSpec,
        data: &Path,
        supplied: Option<&Path>,
    ) -> Result<Self, StepError> {
        let (path, saved) = (config_path(spec), data.with_file_name(KEYS));
        let earlier = supplied.or(exists(host, &saved)?.then_some(&saved)).filter(|_| path.is_some());
        let earlier = match earlier {
            Some(file) => Some(read(host, file)?),
            None => unseal(host, spec, &data.with_file_name(SEALED_KEYS))?.filter(|_| path.is_some()),
        };
        let current = path.map(|path| read(host, path)).transpose()?;
        let mut keyring = keyring(host, spec)?;
        earlier.iter().for_each(|config| keyring.add_config(&serde_json::json!(config)));
        let contents = keyring.check(host, data).map_err(|error| {
            StepError::permanent(
                format!("cannot read the values in {}: {error}", data.display()),
                "choose another snapshot",
            )
        })?;
        let missing = Vec::from_iter(contents.missing.iter().cloned()).join(", ");
        if spec.control_plane().is_none() && !missing.is_empty() {
            return Ok(Self {
                merged: None,
                summary: format!("{} live values; the API servers need the keys {missing}", contents.values),
            });
        }
        if !missing.is_empty() {
            return Err(missing_keys(path, &missing));
        }
        if let Some(damage) = contents.damage() {
            return Err(StepError::permanent(
                format!("cannot restore: {damage}"),
                "choose another snapshot. If you have passed --encryption-config, check that file",
            ));
        }
        let merged = path.zip(current).and_then(|(path, current)| {
            // A workstation supplies every key that the ledger lacks, whether or not the snapshot needs it.
            let is_needed = |it: &Config| {
                !is_managed(path) || !(&it.keys() - &current.keys()).is_disjoint(&contents.keys)
            };
            let mut merged = earlier
                .filter(is_needed)
                .as_ref()
                .map_or_else(|| current.clone(), |earlier| current.reading(Some(earlier)));
            let (mut retired, known) = (ledger_keys(host), merged.keys());
            retired.keys.retain(|key| {
                let name = format!("{PROVIDER}/{}", key.name());
                contents.keys.contains(&name) && !known.contains(&name)
            });
            merged = also_reading(merged, &retired);
            // A snapshot without any encrypted value is from before encryption was enabled.
            if contents.has_plain_secrets || contents.keys.is_empty() {
                merged = merged.reading(None);
            }
            (merged != current).then(|| (path.to_owned(), merged))
        });
        Ok(Self { merged, summary: contents.describe() })
    }

    /// Plans to read with all keys in the ledger, because an API server with an external etcd never sees the snapshot.
    pub fn with_all_keys(host: &dyn Host, spec: &NodeSpec) -> Result<Self, StepError> {
        let Some(path) = config_path(spec).filter(|path| is_managed(path)) else {
            return Ok(Self::default());
        };
        let (current, mut retired) = (read(host, path)?, ledger_keys(host));
        retired.keys.retain(|key| !current.keys().contains(&format!("{PROVIDER}/{}", key.name())));
        let merged = (!retired.keys.is_empty()).then(|| (path.to_owned(), also_reading(current, &retired)));
        Ok(Self { merged, summary: String::new() })
    }

    /// Returns the lines that the restore's plan prints about encryption.
    pub fn describe(&self) -> String {
        let mut text = format!("- the snapshot has {}\n", self.summary);
        if self.merged.is_some() {
            text += "- the encryption keys have changed since the snapshot: the restored data will be encrypted again with the current key\n";
        }
        text
    }

    /// Adds the snapshot's keys to this node's configuration, and saves the original file.
    pub fn install(&self, host: &dyn Host) -> Result<(), StepError> {
        let Some((path, merged)) = &self.merged else { return Ok(()) };
        // After an unfinished restore, the saved file is still the original.
        if !exists(host, ENCRYPTION_BEFORE)? {
            files::write(
                host,
                &FileSpec::secret(ENCRYPTION_BEFORE, read_text(host, path)?.unwrap_or_default()),
            )?;
        }
        let text = serde_json::to_string_pretty(merged).expect("the configuration should serialize to JSON");
        files::write(host, &FileSpec::secret(path, text)).map(drop)
    }
}

/// Decrypts the configuration in a copy of a snapshot. Returns `None` if there is none, or if the cluster's CA key has
/// changed since: the current configuration may still read the snapshot.
fn unseal(host: &dyn Host, spec: &NodeSpec, file: &Path) -> Result<Option<Config>, StepError> {
    let Some((sealed, role)) = read_text(host, file)?.zip(spec.control_plane()) else { return Ok(None) };
    let config = SealedKeys::open(&sealed, &role.pki.ca_key);
    let config = config.inspect_err(|error| log::warn!("{} {error}", file.display()));
    Ok(config.ok().and_then(|config| yaml::read(config.expose()).ok()))
}

fn also_reading(config: Config, keys: &Encryption) -> Config {
    match keys.file().and_then(|file| yaml::read(&file.content).ok()) {
        Some(keys) => config.reading(Some(&keys)),
        None => config,
    }
}

fn missing_keys(config: Option<&Path>, missing: &str) -> StepError {
    StepError::permanent(
        format!(
            "cannot restore: the snapshot is encrypted with keys that this node's API server does not have: {missing}"
        ),
        match config {
            None => {
                "set encrypt_secrets = true in [security], run `kindling apply --direct NODE` for each control plane node, and repeat the command"
            }
            Some(path) if is_managed(path) => {
                "pass a secrets file that has these keys with --secrets, or choose another snapshot"
            }
            Some(_) => {
                "pass the encryption configuration from the time of the snapshot with --encryption-config. Each snapshot on a control plane node has a copy, encryption.yaml. A copy off the node has it encrypted: pass the secrets file from that time with --secrets. With an external etcd, add the keys to each API server's configuration instead"
            }
        },
    )
}

/// Whether the keys in this configuration file come from the secrets file.
fn is_managed(path: &Path) -> bool {
    path == Path::new(ENCRYPTION_CONFIG)
}

/// Whether [`KeyPlan::install`] has added keys to Kindling's own configuration file.
pub fn has_borrowed_keys(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    Ok(config_path(spec).is_some_and(is_managed) && exists(host, ENCRYPTION_BEFORE)?)
}

/// Reverts [`KeyPlan::install`] once the encrypted objects have been rewritten with the current key. Safe to repeat.
///
/// If the objects cannot all be rewritten, the added keys stay, and `report` receives a warning.
pub fn reencrypt(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    report: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let host = client.host();
    let Some((path, original)) = config_path(spec).zip(read_text(host, ENCRYPTION_BEFORE)?) else {
        return Ok(());
    };
    let rewrite = |resource: &str, report: &mut dyn FnMut(&str)| {
        if resource.contains('*') {
            return Err(format!("the wildcard {resource} does not identify a resource"));
        }
        let progress = &mut |message: Option<&str>| {
            message.into_iter().for_each(&mut *report);
            Ok(())
        };
        encryption::rewrite(client, spec, resource, progress).map_err(|error| error.cause)
    };
    let config = read(host, path)?;
    let mut resources = config.resources();
    if is_managed(path) {
        // The reconciliation rewrites the Secrets.
        if is_rewrite_pending(&retry_api(host, || setup_record::read(client).map_err(api_error))?) {
            report(
                "warning: the Secrets have not been encrypted with the current key yet. The API servers keep the snapshot's keys until the next `kindling apply`",
            );
            return files::remove(host, ENCRYPTION_BEFORE);
        }
        resources.remove("secrets");
    }
    report("encrypting the restored data with the current key");
    match resources.into_iter().try_for_each(|resource| rewrite(resource, report)) {
        Ok(()) => _ = files::write(host, &FileSpec::secret(path, original))?,
        Err(why) => report(&format!(
            "warning: cannot encrypt the restored data with the current key: {why}. {} keeps the snapshot's keys; each control plane node that joins needs the same keys in its encryption configuration",
            path.display()
        )),
    }
    if let Some(role) = spec.control_plane().filter(|_| is_managed(path)) {
        retry_api(host, || encryption::record_keys(client, &role.setup.encryption))?;
    }
    files::remove(host, ENCRYPTION_BEFORE)
}

/// Gives the API server of a rejoining node the keys of the cluster, which may have changed while the node was off.
pub fn adopt_cluster_keys(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<(), StepError> {
    let Some(path) = config_path(spec) else { return Ok(()) };
    // This node's own restore was abandoned.
    if let Some(original) = read_text(host, ENCRYPTION_BEFORE)? {
        files::write(host, &FileSpec::secret(path, original))?;
        files::remove(host, ENCRYPTION_BEFORE)?;
    }
    let Some(own) = encryption::in_use(host, &role.setup.encryption)?.filter(|_| is_managed(path)) else {
        return Ok(());
    };
    // This may be the only API server that can start. The agent repeats the check.
    let Ok(record) = setup_record::read(&AdminClient::new(host, spec, role)?) else { return Ok(()) };
    let mut keys =
        encryption::of_cluster(&record, &own.also_reading(&peers::sync(host, spec)?.ledger.all_keys()))?;
    // Until the Secrets are rewritten, the record specifies the snapshot's key.
    if is_rewrite_pending(&record) {
        keys = keys.clone().writing_with(own.write_key().as_deref()).unwrap_or(keys);
    }
    files::write_all(host, keys.file().as_slice())
}

fn config_path(spec: &NodeSpec) -> Option<&Path> {
    spec.control_plane()?.arguments.api_server_args.get(FLAG).map(Path::new)
}

fn read(host: &dyn Host, path: &Path) -> Result<Config, StepError> {
    let invalid = |why: String| {
        StepError::permanent(
            format!("the encryption configuration {} {why}", path.display()),
            "check that the file is an EncryptionConfiguration for the API server",
        )
    };
    let text = read_text(host, path)?.ok_or_else(|| invalid("does not exist".into()))?;
    yaml::read(&text).map_err(|error| invalid(error.to_string()))
}
