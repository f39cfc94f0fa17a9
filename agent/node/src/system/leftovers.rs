//! Finds files that Kindling wrote and the role file no longer asks for.

use std::path::{Path, PathBuf};

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::render::is_written_by_us;

/// Files that the role file names no more, as far as Kindling wrote them.
#[derive(Debug, Clone, PartialEq)]
pub enum Leftover {
    /// `HOST/hosts.toml` below this folder with the CA beside it, and a CA that is marked as ours.
    Registries(&'static str),
    /// One file.
    File(&'static str),
}

impl Leftover {
    /// The files that are there and are not `wanted`.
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
