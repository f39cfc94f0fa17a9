//! Verifies a snapshot on the workstation, without a cluster.

use super::source::Source;
use crate::project::files;
use crate::project::secrets::Secrets;
use host::Host;
use host::linux::Linux;
use host::snapshot_contents::Keyring;
use model::error::{CliError, Exit};
use model::node_api::call::{SNAPSHOT_DATA, SNAPSHOT_KEYS};
use model::role::encryption::Encryption;
use model::text::yaml;
use std::path::Path;

pub fn check_locally(mut source: Source<'_>, secrets: Option<Secrets>) -> Result<String, CliError> {
    const ANOTHER: &str = "choose another snapshot";
    source.unseal(secrets.as_ref())?;
    let (host, data) = (&Linux::default(), source.path_of(SNAPSHOT_DATA).unwrap_or(Path::new("")));
    let failed = |cause: String, remedy: &str| {
        CliError::new(Exit::Failed, format!("{} cannot be restored: {cause}", data.display()), remedy)
    };
    let mut keyring = Keyring::default();
    keyring.add_keys(&Encryption {
        encrypts: false,
        keys: secrets.map(|it| it.components.encryption_keys).unwrap_or_default(),
    });
    if let Some(config) = source.unsealed().and_then(|it| yaml::read(it.expose()).ok()) {
        keyring.add_config(&config);
    }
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
            "run `kindling secrets fetch`, or pass a secrets file that has these keys with --secrets, or your own encryption configuration with --encryption-config",
        ));
    }
    contents.damage().map_or_else(|| Ok(contents.describe()), |damage| Err(failed(damage, ANOTHER)))
}
