//! Reads and restores the kubelet's configuration files, which `kubeadm upgrade` rewrites.

use std::collections::BTreeMap;
use std::path::Path;

use crate::system::files;
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{KUBEADM_FLAGS, KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG};

pub const PATHS: [&str; 3] = [KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG, KUBEADM_FLAGS];

/// Returns the contents of each file that exists, by path.
pub fn read(host: &dyn Host) -> Result<BTreeMap<String, String>, StepError> {
    let mut contents = BTreeMap::new();
    for path in PATHS {
        contents.extend(read_text(host, path)?.map(|text| (path.to_owned(), text)));
    }
    Ok(contents)
}

/// Replaces the contents of a file, and keeps its mode.
pub fn restore(host: &dyn Host, path: &str, text: String) -> Result<(), StepError> {
    let path = Path::new(path);
    let mode = host.mode(path).map_err(|error| StepError::file("read", path, &error))?;
    files::write(host, &FileSpec { mode: mode.unwrap_or(0o600), ..FileSpec::secret(path, text) }).map(|_| ())
}
