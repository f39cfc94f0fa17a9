//! Rewrites the secrets file under the lock of its directory.

use time::OffsetDateTime;

use super::sealed::SecretsFile;
use super::{Expired, Secrets};
use crate::project::directory::Lock;
use crate::project::files::{self, FileError};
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

/// Replaces the file's recipients, and returns the previous and the new ones. A plain file is replaced by an encrypted one.
///
/// Fails if the operator could not read the result.
pub fn recipients(
    file: &SecretsFile,
    dry_run: bool,
    change: impl FnOnce(&mut Vec<String>),
) -> Result<[Vec<String>; 2], CliError> {
    let (_lock, now) = (Lock::acquire(file.path())?, OffsetDateTime::now_utc());
    let load = |file| Secrets::load_with(file, None, now, Expired::All).map(|it| it.0);
    let mut secrets = load(file)?;
    file.check_recipients(&secrets.recipients)?;
    let old = secrets.recipients.clone();
    change(&mut secrets.recipients);
    if secrets.recipients == old {
        return Ok([old, secrets.recipients]);
    }
    if !file.own_recipients()?.iter().any(|it| secrets.recipients.contains(it)) {
        let remedy = match old.is_empty() {
            true => {
                "add your own public key too, and pass its identity with --age-identity FILE or KINDLING_AGE_IDENTITY"
            }
            false => {
                "add your new key first and pass its identity, or let a remaining recipient remove yours"
            }
        };
        return Err(files::problem(
            file.path(),
            "you could not decrypt the new file; nothing was changed",
            remedy,
        )
        .into());
    }
    let bytes = secrets.to_file(file.path())?;
    if old.is_empty() {
        let sealed = file.sealed();
        // An interrupted run has written the encrypted file already.
        let is_same = |it: Secrets| it.to_toml() == secrets.to_toml();
        if sealed.path().symlink_metadata().is_ok() && !load(&sealed).is_ok_and(is_same) {
            let remedy = "move the outdated one of the two secrets files away".into();
            return Err(FileError::Exists { path: sealed.path().into(), remedy }.into());
        }
        if !dry_run {
            files::write(sealed.path(), &bytes, 0o600)?;
            load(&sealed)?;
            std::fs::remove_file(file.path()).map_err(files::failed(file.path()))?;
        }
    } else if !dry_run {
        files::write(file.path(), &bytes, 0o600)?;
    }
    Ok([old, secrets.recipients])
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
