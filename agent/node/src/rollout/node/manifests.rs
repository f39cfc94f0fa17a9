//! Backs up the control plane's static pod manifests before `kubeadm upgrade` changes them.
//!
//! The backup is used for a rollback, and to recover from a power cut during the upgrade.

use std::path::{Path, PathBuf};

use crate::system::kubeadm_files::COMPONENTS;
use crate::system::{files, manifest};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{MANIFESTS, MANIFESTS_KEPT, UPGRADING};
use model::role::types::KubernetesVersion;

/// The file that holds the backup's Kubernetes version. It is written last, so it marks the backup as complete.
const VERSION: &str = "version";

fn path_in(folder: &str, component: &str) -> PathBuf {
    Path::new(folder).join(format!("{component}.yaml"))
}

/// The path of the component's live manifest, which the kubelet runs.
pub fn of_kubelet(component: &str) -> PathBuf {
    path_in(MANIFESTS, component)
}

/// Backs up the manifests, unless an upgrade has already started to change them.
pub fn keep(host: &dyn Host, version: KubernetesVersion) -> Result<(), StepError> {
    if exists(host, UPGRADING)? {
        return Ok(());
    }
    files::remove(host, MANIFESTS_KEPT)?;
    for component in COMPONENTS {
        // There is no etcd manifest if etcd is external.
        if let Some(text) = read_text(host, of_kubelet(component))? {
            files::write(host, &FileSpec::secret(path_in(MANIFESTS_KEPT, component), text))?;
        }
    }
    let note = Path::new(MANIFESTS_KEPT).join(VERSION);
    files::write(host, &FileSpec::public(note, version.to_string())).map(|_| ())
}

/// The Kubernetes version of the backup; `None` if there is no complete backup.
pub fn version(host: &dyn Host) -> Result<Option<KubernetesVersion>, StepError> {
    let text = read_text(host, Path::new(MANIFESTS_KEPT).join(VERSION))?;
    Ok(text.and_then(|text| text.parse().ok()))
}

pub fn kept(host: &dyn Host, component: &str) -> Result<Option<String>, StepError> {
    Ok(read_text(host, path_in(MANIFESTS_KEPT, component))?.filter(|text| manifest::is_whole(text)))
}

/// Restores any manifest that an interrupted upgrade left missing or incomplete.
///
/// kubeadm moves the old manifest away before it installs the new one, so a power cut can leave neither. Without its
/// API server manifest, this node could not read its assignment, and kubeadm would treat it as a worker.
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
            log::info!(
                "{} is missing or incomplete: restoring the manifest from before the upgrade",
                path.display()
            );
            files::write(host, &FileSpec::secret(path, text))?;
        }
    }
    Ok(())
}
