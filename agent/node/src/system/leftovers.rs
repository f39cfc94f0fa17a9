//! Finds files that Kindling wrote and that the role file no longer specifies.

use std::path::{Path, PathBuf};

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::render::is_written_by_us;

/// A location that may hold obsolete files. Only files that Kindling wrote count.
#[derive(Debug, Clone, PartialEq)]
pub enum Leftover {
    /// A directory with a `HOST/hosts.toml` and `HOST/ca.crt` for each registry. A `ca.crt` counts if it has
    /// Kindling's marker, or if its `hosts.toml` is obsolete.
    Registries(&'static str),
    /// A single file.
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
            Self::Registries(folder) => {
                let folder = Path::new(folder);
                let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
                for name in names {
                    let hosts = folder.join(name).join("hosts.toml");
                    let ca = hosts.with_file_name("ca.crt");
                    let is_left = !is_wanted(&hosts) && is_written_by_us(&read(&hosts)?);
                    if !is_wanted(&ca) && (is_left || is_written_by_us(&read(&ca)?)) {
                        found.push(ca);
                    }
                    if is_left {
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
