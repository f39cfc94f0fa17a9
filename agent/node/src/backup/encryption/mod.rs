//! Lets a restore read data that was encrypted at rest with keys that have since been rotated.
//!
//! The restore adds the snapshot's keys to this node's encryption configuration, for reading only. It then rewrites the
//! encrypted objects with the current key and removes the added keys. Nodes that join later need only the current key.

mod config;
mod scan;

use std::path::{Path, PathBuf};

use crate::system::snapshots::list::KEYS;
use crate::system::snapshots::tools::DATABASE_TIMEOUT;
use crate::system::{addons, files};
use config::Config;
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ENCRYPTION_BEFORE, ENCRYPTION_CONFIG};
use model::role::NodeSpec;
use model::role::encryption::FLAG;
use model::text::yaml;
use scan::KeyScanner;

/// What a restore must do about encryption keys.
#[derive(Default)]
pub struct KeyPlan {
    /// The path of this node's configuration file, and the configuration that can read the snapshot.
    merged: Option<(PathBuf, Config)>,
    /// The keys that the snapshot may need and that this node does not have.
    missing: Vec<String>,
}

impl KeyPlan {
    /// Compares the keys that the snapshot file `data` uses with this node's keys. `supplied` is the configuration file
    /// from the time of the snapshot; the default is the copy next to `data`.
    ///
    /// Fails if this node encrypts its data and has none of the snapshot's keys.
    pub fn new(
        host: &dyn Host,
        spec: &NodeSpec,
        data: &Path,
        supplied: Option<&Path>,
    ) -> Result<Self, StepError> {
        let mut scanner = KeyScanner::default();
        host.read_into(data, &mut scanner).map_err(|error| StepError::file("read", data, &error))?;
        let used = scanner.keys;
        let Some(path) = config_path(spec) else {
            return Ok(Self { merged: None, missing: used.into_iter().collect() });
        };
        let saved = data.with_file_name(KEYS);
        let earlier = supplied.or(exists(host, &saved)?.then_some(&saved));
        let earlier = earlier.map(|path| read(host, path)).transpose()?;
        let current = read(host, path)?;
        // A snapshot without any encrypted value is from before encryption was enabled.
        let merged = if earlier.is_some() || used.is_empty() {
            current.reading(earlier.as_ref())
        } else {
            current.clone()
        };
        let missing: Vec<String> = used.difference(&merged.keys()).cloned().collect();
        if !used.is_empty() && missing.len() == used.len() && current.encrypts() {
            return Err(StepError::permanent(
                format!(
                    "cannot restore: the snapshot is encrypted with keys that {} does not have: {}",
                    path.display(),
                    missing.join(", ")
                ),
                if path == Path::new(ENCRYPTION_CONFIG) {
                    "append the keys to [encryption] in the secrets file, and run `kindling apply --cluster --direct NODE` for each control plane node"
                } else {
                    "pass the encryption configuration from the time of the snapshot with --encryption-config. Each snapshot directory of a control plane node has a copy, encryption.yaml"
                },
            ));
        }
        Ok(Self { merged: (merged != current).then(|| (path.to_owned(), merged)), missing })
    }

    /// Returns the lines that the restore's plan prints about encryption.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        if self.merged.is_some() {
            text += "- the encryption keys have changed since the snapshot: the restored data will be encrypted again with the current key\n";
        }
        if !self.missing.is_empty() {
            text += &format!(
                "- warning: the API servers may need these encryption keys, which this node does not have: {}\n",
                self.missing.join(", ")
            );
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

/// Rewrites the encrypted objects with the current key, then reverts [`KeyPlan::install`]. Safe to repeat.
///
/// If the objects cannot all be rewritten, the added keys stay, and `report` receives what the operator must do.
pub fn reencrypt(host: &dyn Host, spec: &NodeSpec, report: &mut dyn FnMut(&str)) -> Result<(), StepError> {
    let Some((path, original)) = config_path(spec).zip(read_text(host, ENCRYPTION_BEFORE)?) else {
        return Ok(());
    };
    report("encrypting the restored data with the current key");
    let rewrite = |resource: &str| {
        if resource.contains('*') {
            return Err(format!("the wildcard {resource} does not identify a resource"));
        }
        // Removing an annotation that does not exist changes nothing, but the API server still stores the object again
        // if an old key encrypted it.
        let args = ["annotate", resource, "--all", "--all-namespaces", "kindling/reencrypt-"];
        host.run(&addons::kubectl(spec, &args).timeout(DATABASE_TIMEOUT))
            .map(drop)
            .map_err(|error| error.to_string())
    };
    match read(host, path)?.resources().into_iter().try_for_each(rewrite) {
        Ok(()) => _ = files::write(host, &FileSpec::secret(path, original))?,
        Err(why) => report(&format!(
            "warning: cannot encrypt the restored data with the current key: {why}. {} keeps the snapshot's keys; each control plane node that joins needs the same keys in its encryption configuration",
            path.display()
        )),
    }
    files::remove(host, ENCRYPTION_BEFORE)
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
