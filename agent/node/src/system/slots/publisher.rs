//! Verifies the publisher's signature of an update, on a node whose image carries the publisher's key.

use std::path::Path;

use super::checksums;
use super::error::{Error, Result};
use super::process::{self, TOOL_TIMEOUT};
use crate::system::files;
use host::{Command, Host, exists};
use model::file_spec::FileSpec;
use model::paths::{GPG_HOME, PUBLISHER_KEY};

/// The detached OpenPGP signature of SHA256SUMS, in an update directory.
pub const SIGNATURE: &str = "SHA256SUMS.gpg";

/// Whether this node accepts only signed updates.
pub fn is_required(host: &dyn Host) -> Result<bool> {
    Ok(exists(host, PUBLISHER_KEY)?)
}

/// Checks that the publisher signed the SHA256SUMS file in `directory`. Does nothing if the image has no publisher key.
pub fn verify(host: &dyn Host, directory: &Path) -> Result<()> {
    if !is_required(host)? {
        return Ok(());
    }
    let [signature, list] =
        [SIGNATURE, checksums::FILE_NAME].map(|name| directory.join(name).display().to_string());
    if !exists(host, &signature)? {
        return Err(Error::NotSigned);
    }
    // gpg needs a writable home directory. An empty one ensures that no other key is trusted.
    files::remove(host, GPG_HOME)?;
    files::write(host, &FileSpec::secret(format!("{GPG_HOME}/gpg.conf"), ""))?;
    let options = [
        "--batch",
        "--no-autostart",
        "--no-permission-warning",
        "--no-default-keyring",
        "--trust-model=always",
    ];
    let args = options.into_iter().chain([
        "--homedir",
        GPG_HOME,
        "--keyring",
        PUBLISHER_KEY,
        "--verify",
        &signature,
        &list,
    ]);
    let verified = process::query(host, &Command::query("gpg", args).timeout(TOOL_TIMEOUT))?;
    verified.map(drop).ok_or(Error::WrongSignature)
}
