//! Removes the secrets from cloud-init's copies of the seed (the node's first-boot configuration).

use std::io;
use std::path::{Path, PathBuf};

use super::files;
use super::redact::{MAX_FILE_BYTES, redact};
use host::error::StepError;
use host::{Host, exists};

/// cloud-init's state directory. On some hypervisors, cloud-init stores a copy of the seed here, so [`secret_files`]
/// scans this directory for secrets. The scan skips `/var/lib/cloud/instance`, which is only a symlink into
/// `/var/lib/cloud/instances`.
const CLOUD_INIT: &str = "/var/lib/cloud";
/// cloud-init's merged configuration, which can contain secrets. The file is on tmpfs, so it does not survive a
/// reboot.
const CLOUD_INIT_MERGED: &str = "/run/cloud-init/combined-cloud-config.json";
/// cloud-init's instance data, which includes the user-data in base64. Only cloud-init reads this file. The file is
/// on tmpfs, so it does not survive a reboot.
pub const CLOUD_INIT_SENSITIVE: &str = "/run/cloud-init/instance-data-sensitive.json";
const SEED_DISK: &str = "/dev/disk/by-label/CIDATA";
const MAX_DIRECTORY_DEPTH: usize = 8;

/// Removes the secrets from cloud-init's copies of the seed (the node's first-boot configuration). The disk that
/// delivered the seed (label `CIDATA`) keeps its secrets. If that disk is still attached, returns a warning for the
/// operator.
pub fn redact_seed_copies(host: &dyn Host) -> Result<Option<String>, StepError> {
    for (path, redacted) in secret_files(host)? {
        let path = Path::new(&path);
        let mode = host.mode(path).map_err(|e| StepError::file("read", path, &e))?.unwrap_or(0o600);
        host.write(path, &redacted, mode).map_err(|e| StepError::file("write", path, &e))?;
    }
    files::remove(host, CLOUD_INIT_SENSITIVE)?;
    let warning = "the seed's secrets were removed from cloud-init's files on this node, but the attached seed disk still contains them. Detach the seed disk, unless you need it to rebuild the node";
    Ok(exists(host, SEED_DISK)?.then(|| warning.to_owned()))
}

/// Returns the path and the redacted content of each cloud-init file that contains secrets.
pub fn secret_files(host: &dyn Host) -> Result<Vec<(String, Vec<u8>)>, StepError> {
    let mut paths = vec![PathBuf::from(CLOUD_INIT_MERGED)];
    walk(host, Path::new(CLOUD_INIT), 0, &mut paths)?;
    let mut files = Vec::new();
    for path in paths {
        let bytes = match host.read(&path) {
            Ok(bytes) => bytes,
            // `walk` also returns empty directories.
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => None,
            Err(error) => return Err(StepError::file("read", &path, &error)),
        };
        let redacted = bytes.filter(|bytes| bytes.len() <= MAX_FILE_BYTES).and_then(|bytes| redact(&bytes));
        files.extend(redacted.map(|redacted| (path.display().to_string(), redacted)));
    }
    Ok(files)
}

/// Recursively collects the files and empty directories in `directory`.
fn walk(host: &dyn Host, directory: &Path, depth: usize, paths: &mut Vec<PathBuf>) -> Result<(), StepError> {
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    for name in names {
        let path = directory.join(&name);
        if (depth == 0 && name == "instance") || depth >= MAX_DIRECTORY_DEPTH {
            continue;
        }
        match host.list(&path) {
            Ok(children) if !children.is_empty() => walk(host, &path, depth + 1, paths)?,
            Ok(_) => paths.push(path),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => paths.push(path),
            Err(error) => return Err(StepError::file("read", &path, &error)),
        }
    }
    Ok(())
}
