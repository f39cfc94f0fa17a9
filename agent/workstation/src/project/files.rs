//! Files on the workstation: an error in reading has a remedy, and a crash while writing leaves the old file
//! or the new one.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::gitignore;
use crate::console;
use host::{atomic, input_file};
use model::error::{Diagnostic, Exit};
use model::text::input::{Findings, Report, Source};

/// A file that could not be written, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{path} already exists", path = .path.display())]
    Exists { path: PathBuf, remedy: String },
    /// Others could read or replace what is written there.
    #[error("refusing to write secrets under {path}: the directory {reason}", path = .path.display())]
    Open { path: PathBuf, reason: &'static str },
    #[error("timed out waiting for another kindling command that has locked {path}", path = .path.display())]
    Locked { path: PathBuf },
    #[error("{path}: {source}", path = .path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl Diagnostic for FileError {
    fn remedy(&self) -> Option<String> {
        Some(match self {
            Self::Exists { remedy, .. } => remedy.clone(),
            Self::Open { .. } => "use a directory that you own and that no other user can write to".into(),
            Self::Locked { .. } => "wait for that command to finish, or stop it, then retry".into(),
            Self::Io { source, .. }
                if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                "free disk space, then repeat the command".into()
            }
            Self::Io { .. } => return None,
        })
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

pub(super) fn failed(path: &Path) -> impl FnOnce(io::Error) -> FileError {
    let path = path.to_path_buf();
    move |source| FileError::Io { path, source }
}

/// One problem that concerns a file as a whole.
pub fn problem(path: &Path, message: impl Into<String>, remedy: &str) -> Report {
    let findings = Findings::default();
    findings.error("", message, remedy);
    findings.into_report(Source::new(path, ""))
}

/// The text of `path`; `missing` is the remedy if the file does not exist.
pub fn read(path: &Path, missing: &str) -> Result<Source, Report> {
    log::debug!("reading {}", path.display());
    match input_file::read_text(path) {
        Ok(text) => Ok(Source::new(path, text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(problem(path, "file not found", missing)),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            Err(problem(path, error.to_string(), "check that this is the right file, and save it as UTF-8"))
        }
        Err(error) if error.kind() == ErrorKind::FileTooLarge => {
            Err(problem(path, format!("cannot read the file: {error}"), "check that this is the right file"))
        }
        Err(error) => {
            Err(problem(path, format!("cannot read the file: {error}"), "check the path and its permissions"))
        }
    }
}

/// As [`read`], for a file that contains keys: fails if users other than the owner have access.
pub fn read_private(path: &Path, missing: &str) -> Result<Source, Report> {
    if let Ok(metadata) = fs::metadata(path) {
        let mode = metadata.permissions().mode() & 0o7777;
        if mode & 0o077 != 0 {
            return Err(problem(
                path,
                format!(
                    "permissions {mode:04o} are too open: other users can read or modify the secrets in this file"
                ),
                input_file::MAKE_PRIVATE,
            ));
        }
    }
    read(path, missing)
}

/// Creates `path` and its parents. A new directory is accessible only to its owner.
pub fn create_private_directory(path: &Path) -> Result<(), FileError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed(path))
}

/// Writes a JSON file without secrets, and creates its directory.
pub fn write_record(path: &Path, record: &impl serde::Serialize) -> Result<(), FileError> {
    create_private_directory(atomic::directory_of(path))?;
    write(path, format!("{:#}\n", serde_json::json!(record)).as_bytes(), 0o644).map(drop)
}

/// Rejects a directory for secrets if other users could replace a file in it.
pub(super) fn check_directory(path: &Path) -> Result<(), FileError> {
    let directory = atomic::directory_of(path);
    let refuse = |path: &Path, reason| Err(FileError::Open { path: path.to_path_buf(), reason });
    if directory.symlink_metadata().map_err(failed(directory))?.is_symlink() {
        return refuse(directory, "is a symbolic link");
    }
    let directory = directory.canonicalize().map_err(failed(directory))?;
    for (depth, above) in directory.ancestors().enumerate() {
        let metadata = above.metadata().map_err(failed(above))?;
        let (mode, owner) = (metadata.mode(), metadata.uid());
        // Many systems create a private group for each user, with the same ID.
        let by_group = mode & 0o020 != 0 && metadata.gid() != owner;
        // In a sticky directory such as /tmp, users cannot replace each other's files.
        let is_shared = mode & 0o1000 != 0 && depth > 0;
        if (by_group || mode & 0o002 != 0) && !is_shared {
            return refuse(above, "is writable by other users");
        }
        if owner != 0 && owner != nix::unistd::geteuid().as_raw() {
            return refuse(above, "is owned by another user");
        }
    }
    Ok(())
}

/// Whether `path` already has this content and mode.
pub fn holds(path: &Path, bytes: &[u8], mode: u32) -> bool {
    fs::read(path).is_ok_and(|old| old == bytes)
        && fs::metadata(path).is_ok_and(|metadata| metadata.permissions().mode() & 0o7777 == mode)
}

/// Writes `bytes` to `path` unless it already has that content, and returns whether it was changed. A symbolic link is
/// followed, not replaced.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<bool, FileError> {
    let is_link = path.symlink_metadata().is_ok_and(|metadata| metadata.is_symlink());
    let path = &if is_link { path.canonicalize().map_err(failed(path))? } else { path.to_path_buf() };
    if mode & 0o077 == 0 {
        check_directory(path)?;
        gitignore::add(path);
    }
    if holds(path, bytes, mode) {
        return Ok(false);
    }
    atomic::write(path, bytes, mode).map_err(failed(path))?;
    Ok(true)
}

/// Like [`write()`], but never overwrites a file, even one that was created concurrently.
pub fn write_new(path: &Path, bytes: &[u8], mode: u32, remedy: &str) -> Result<(), FileError> {
    write_new_by(path, mode, remedy, |file| file.write_all(bytes))
}

/// As [`write_new`], for what does not fit into memory. If `fill` fails there is no file.
pub fn write_new_by(
    path: &Path,
    mode: u32,
    remedy: &str,
    fill: impl FnOnce(&mut fs::File) -> io::Result<()>,
) -> Result<(), FileError> {
    if mode & 0o077 == 0 {
        check_directory(path)?;
        gitignore::add(path);
    }
    atomic::write_new_by(path, mode, fill).map_err(|source| match source.kind() {
        ErrorKind::AlreadyExists => FileError::Exists { path: path.to_path_buf(), remedy: remedy.to_owned() },
        _ => FileError::Io { path: path.to_path_buf(), source },
    })
}

/// A private file that a command creates. The result of an earlier run is renamed, so that the command can be repeated.
pub struct Output {
    pub path: PathBuf,
    /// The new name of the earlier result.
    pub previous: Option<PathBuf>,
    remedy: &'static str,
}

impl Output {
    /// Fails with `remedy` if something other than an earlier result is at `path`.
    pub fn new(
        path: PathBuf,
        is_earlier: impl Fn(&Path) -> bool,
        remedy: &'static str,
    ) -> Result<Self, FileError> {
        let Ok(metadata) = path.symlink_metadata() else { return Ok(Self { path, previous: None, remedy }) };
        if !metadata.is_file() || !is_earlier(&path) {
            return Err(FileError::Exists { path, remedy: remedy.into() });
        }
        let numbered = (1..).map(|number| PathBuf::from(format!("{}.{number}", path.display())));
        let previous = numbered.into_iter().find(|it| it.symlink_metadata().is_err());
        Ok(Self { path, previous, remedy })
    }

    /// If `fill` fails, the earlier result keeps its name.
    pub fn write(&self, fill: impl FnOnce(&mut fs::File) -> io::Result<()>) -> Result<(), FileError> {
        let (path, Some(previous)) = (&self.path, &self.previous) else {
            return write_new_by(&self.path, 0o600, self.remedy, fill);
        };
        check_directory(path)?;
        gitignore::add(previous);
        atomic::write_by(path, 0o600, |file| fill(file).and_then(|()| fs::rename(path, previous)))
            .map_err(failed(path))?;
        console::note(format!("renamed the earlier {} to {}", path.display(), previous.display()));
        Ok(())
    }
}
