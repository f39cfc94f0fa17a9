//! The control plane's manifests, kept before the kubeadm of another version changes them: for a power cut in the middle, and for the way
//! back.

use std::path::{Path, PathBuf};

use crate::system::kubeadm_files::COMPONENTS;
use crate::system::{files, manifest};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{MANIFESTS, MANIFESTS_KEPT, UPGRADING};
use model::role::types::KubernetesVersion;

/// The file with their version, written last.
const VERSION: &str = "version";

fn in_folder(folder: &str, component: &str) -> PathBuf {
    Path::new(folder).join(format!("{component}.yaml"))
}

/// The manifest that the kubelet starts.
pub fn of_kubelet(component: &str) -> PathBuf {
    in_folder(MANIFESTS, component)
}

/// Keeps them, unless an upgrade has begun to change them.
pub fn keep(host: &dyn Host, version: KubernetesVersion) -> Result<(), StepError> {
    if exists(host, UPGRADING)? {
        return Ok(());
    }
    files::remove(host, MANIFESTS_KEPT)?;
    for component in COMPONENTS {
        // With an external etcd there is none of its own.
        if let Some(text) = read_text(host, of_kubelet(component))? {
            files::write(host, &FileSpec::secret(in_folder(MANIFESTS_KEPT, component), text))?;
        }
    }
    let note = Path::new(MANIFESTS_KEPT).join(VERSION);
    files::write(host, &FileSpec::public(note, version.to_string())).map(|_| ())
}

/// The version of those that are kept.
pub fn version(host: &dyn Host) -> Result<Option<KubernetesVersion>, StepError> {
    let text = read_text(host, Path::new(MANIFESTS_KEPT).join(VERSION))?;
    Ok(text.and_then(|text| text.parse().ok()))
}

pub fn kept(host: &dyn Host, component: &str) -> Result<Option<String>, StepError> {
    Ok(read_text(host, in_folder(MANIFESTS_KEPT, component))?.filter(|text| manifest::is_whole(text)))
}

/// Puts manifests back that a power cut took: kubeadm moves the old one away before the new one comes. Without the API server's this
/// machine would not hear that it is to go on, and kubeadm would take it for a worker.
pub fn restore_manifests(host: &dyn Host) -> Result<(), StepError> {
    if !exists(host, UPGRADING)? {
        return Ok(());
    }
    for component in COMPONENTS {
        let path = of_kubelet(component);
        if read_text(host, &path)?.is_some_and(|text| manifest::is_whole(&text)) {
            continue;
        }
        if let Some(text) = kept(host, component)? {
            log::info!("{} was gone: the one before the upgrade is back", path.display());
            files::write(host, &FileSpec::secret(path, text))?;
        }
    }
    Ok(())
}
