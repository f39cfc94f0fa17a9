//! Compares, writes and removes files on the host.

use std::path::Path;

use host::Host;
use host::error::StepError;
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

pub fn differing(host: &dyn Host, files: &[FileSpec]) -> Result<Vec<String>, StepError> {
    let mut list = Vec::new();
    for file in files {
        if !matches(host, file)? {
            list.push(file.path.display().to_string());
        }
    }
    Ok(list)
}
