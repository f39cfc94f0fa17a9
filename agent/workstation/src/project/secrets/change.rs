//! Rewrites the secrets file under the lock of its directory.

use time::OffsetDateTime;

use super::sealed::SecretsFile;
use super::{Expired, Secrets};
use crate::project::directory::Lock;
use crate::project::files;
use model::error::CliError;
use model::pki::PkiError;

/// Replaces the bootstrap token and the admin certificate in a secrets file. All other keys stay.
pub fn renew(secrets: &SecretsFile, now: OffsetDateTime, dry_run: bool) -> Result<(), CliError> {
    change(secrets, now, dry_run, |old| old.renewed(now))
}

/// Like [`renew`], but also replaces the passwords. The CAs, the service account keys and the recipients stay.
pub fn rotate(secrets: &SecretsFile, now: OffsetDateTime, dry_run: bool) -> Result<(), CliError> {
    change(secrets, now, dry_run, |old| old.rotated(now))
}

/// Rewrites a secrets file, encrypted as before. `change` gets the content that the file has under the lock.
pub fn change(
    secrets: &SecretsFile,
    now: OffsetDateTime,
    dry_run: bool,
    change: impl FnOnce(Secrets) -> Result<Secrets, PkiError>,
) -> Result<(), CliError> {
    update(secrets, now, dry_run, |old| Ok(change(old)?)).map(drop)
}

/// Like [`change`], for a change that can be refused. Returns the new content.
pub fn update(
    secrets: &SecretsFile,
    now: OffsetDateTime,
    dry_run: bool,
    change: impl FnOnce(Secrets) -> Result<Secrets, CliError>,
) -> Result<Secrets, CliError> {
    let _lock = Lock::acquire(secrets.path())?;
    let (old, _) = Secrets::load_with(secrets, None, now, Expired::All)?;
    secrets.check_recipients(&old.recipients)?;
    let new = change(old)?;
    let bytes = new.to_file(secrets.path())?;
    if !dry_run {
        files::write(secrets.path(), &bytes, 0o600)?;
    }
    Ok(new)
}
