//! Compares, writes and removes files on the host.

use std::path::Path;

use time::OffsetDateTime;

use host::error::StepError;
use host::{Command, Host};
use model::file_spec::FileSpec;

/// Whether the file exists with the specified content and mode.
pub fn matches(host: &dyn Host, file: &FileSpec) -> Result<bool, StepError> {
    let content = host.read(&file.path).map_err(|e| StepError::file("read", &file.path, &e))?;
    let mode = host.mode(&file.path).map_err(|e| StepError::file("read", &file.path, &e))?;
    Ok(content.as_deref() == Some(file.content.as_bytes()) && mode == Some(file.mode))
}

/// Writes the file unless it already has the specified content and mode. Returns whether it was written.
pub fn write(host: &dyn Host, file: &FileSpec) -> Result<bool, StepError> {
    if matches(host, file)? {
        return Ok(false);
    }
    host.write(&file.path, file.content.as_bytes(), file.mode)
        .map_err(|e| StepError::file("write", &file.path, &e))?;
    Ok(true)
}

/// Writes each file that is missing or has a different content or mode.
pub fn write_all(host: &dyn Host, files: &[FileSpec]) -> Result<(), StepError> {
    files.iter().try_for_each(|file| write(host, file).map(|_| ()))
}

pub fn remove(host: &dyn Host, path: impl AsRef<Path>) -> Result<(), StepError> {
    let path = path.as_ref();
    host.remove(path).map_err(|error| StepError::file("remove", path, &error))
}

/// Durably renames a file or a directory.
pub fn rename(host: &dyn Host, from: impl AsRef<Path>, to: impl AsRef<Path>) -> Result<(), StepError> {
    let [from, to] = [from.as_ref(), to.as_ref()].map(Path::to_string_lossy);
    host.run(&Command::new("mv", ["--no-target-directory", &from, &to]))?;
    host.sync();
    Ok(())
}

/// Returns when the file was last written, to the second.
pub fn modified(host: &dyn Host, path: &Path) -> Result<OffsetDateTime, StepError> {
    let output = host.run(&Command::query("stat", ["--format=%Y", &path.to_string_lossy()]))?.stdout;
    let time =
        output.trim().parse().ok().and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
    time.ok_or_else(|| StepError::file("read the time of", path, &std::io::ErrorKind::InvalidData.into()))
}

pub fn differing(host: &dyn Host, files: &[FileSpec]) -> Result<Vec<String>, StepError> {
    let mut list = Vec::new();
    for file in files {
        if !matches(host, file)? {
            list.push(file.path.display().to_string());
        }
    }
    Ok(list)
}
