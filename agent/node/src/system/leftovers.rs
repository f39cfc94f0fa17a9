//! Finds files that Kindling wrote and that the role file no longer specifies.

use std::path::{Path, PathBuf};

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::render::is_written_by_us;

/// A location to search for obsolete files: files that Kindling wrote and that the role file no longer specifies.
#[derive(Debug, Clone, PartialEq)]
pub enum Leftover {
    /// A directory that has `HOST/hosts.toml` and `HOST/ca.crt` for each container registry, where `HOST` is the
    /// registry's host name.
    ///
    /// A `ca.crt` that the role file no longer specifies is obsolete in either of these cases:
    /// - The `ca.crt` starts with the comment that marks a file as written by Kindling.
    /// - The `hosts.toml` in the same directory is obsolete.
    Registries(&'static str),
    /// The path of a single file that may be obsolete.
    File(&'static str),
}

impl Leftover {
    /// Returns the files at this location that Kindling wrote and that are not in `wanted`.
    pub fn found(&self, host: &dyn Host, wanted: &[FileSpec]) -> Result<Vec<PathBuf>, StepError> {
        let is_wanted = |path: &Path| wanted.iter().any(|file| file.path == path);
        let read = |path: &Path| -> Result<String, StepError> {
            let bytes = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
            Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default())
        };
        let mut found = Vec::new();
        match self {
            Self::Registries(dir) => {
                let dir = Path::new(dir);
                let names = host.list(dir).map_err(|error| StepError::file("read", dir, &error))?;
                for name in names {
                    let hosts = dir.join(name).join("hosts.toml");
                    let ca = hosts.with_file_name("ca.crt");
                    let is_obsolete = !is_wanted(&hosts) && is_written_by_us(&read(&hosts)?);
                    if !is_wanted(&ca) && (is_obsolete || is_written_by_us(&read(&ca)?)) {
                        found.push(ca);
                    }
                    if is_obsolete {
                        found.push(hosts);
                    }
                }
            }
            Self::File(path) => {
                let path = Path::new(path);
                if !is_wanted(path) && is_written_by_us(&read(path)?) {
                    found.push(path.to_owned());
                }
            }
        }
        Ok(found)
    }
}
